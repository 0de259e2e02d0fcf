import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { collectSourceReferences } from '../../../../node-agent/units/sources.ts'

const test = suite('agent: ConfigMap and Secret references')

function unit(spec: Partial<Unit['spec']>): Unit {
  const whole = { desiredState: 'launched', failover: 'none', content: '', ...spec } as const
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: 'a.service' }, spec: whole }
}

test('references from several units are deduplicated', () => {
  const login = { name: 'login', secretKeyRef: { name: 's', key: 'k' } }
  const needs = collectSourceReferences([
    unit({
      environment: [
        { name: 'A', value: 'literal' },
        { name: 'B', configMapKeyRef: { name: 'm', key: 'x' } },
      ],
    }),
    unit({ environment: [{ name: 'C', configMapKeyRef: { name: 'm', key: 'y' } }], credentials: [login] }),
    unit({ credentials: [login, { ...login, name: 'other' }] }),
    unit({}),
  ])
  assert.equal([...needs.configMaps], ['m'])
  const use = { secret: 's', key: 'k' }
  assert.equal(
    [...needs.secrets],
    [
      [
        's',
        [
          { ...use, credential: 'login' },
          { ...use, credential: 'other' },
        ],
      ],
    ],
  )
})

test.run()
