import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { contentHash, restartHash } from '../../../../lib/domain/workloads/unit-hash.ts'
import { specifierExpander } from '../../../../node-agent/units/process/command-line.ts'
import { parseService } from '../../../../node-agent/units/process/service-spec.ts'
import {
  filesHash,
  missingSources,
  renderUnit,
  type Sources,
  unsupportedFields,
  validateEnvironmentValue,
} from '../../../../node-agent/units/render.ts'
import { noSources } from '../../../support/fakes/no-sources.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { seeded } from '../../../support/inputs/random.ts'

const test = suite('agent: files of a unit')
const CONTENT = '[Service]\nExecStart=/bin/true\n'
const NONE = noSources('nobody asked')

function unit(spec: Partial<Unit['spec']> = {}, name = 'a.service'): Unit {
  const whole = { desiredState: 'launched', failover: 'none', content: CONTENT, ...spec } as const
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec: whole }
}

/** ConfigMaps by name and key; every Secret has the key `there`. */
function sources(configMaps: Readonly<Record<string, Readonly<Record<string, string>>>>): Sources {
  return {
    configMapKey: (name, key) => {
      const data = configMaps[name]
      const value = data?.[key]
      if (value !== undefined) return { value }
      return { absent: data === undefined ? 'no-object' : 'no-key' }
    },
    secretKey: (name, key, credential) =>
      key === 'there' ? { blobPath: `/agent 1/100%/${name}-${credential}` } : { absent: 'no-key' },
  }
}

const fromMap = (name: string, key: string, optional = false) => ({
  name: 'A',
  configMapKeyRef: { name, key, optional },
})

test('a plain unit has no drop-ins, and all its hashes are equal', () => {
  assert.equal(renderUnit(unit(), NONE), { name: 'a.service', content: CONTENT })
  assert.is(filesHash(renderUnit(unit(), NONE)), contentHash(CONTENT))
  assert.is(restartHash(unit()), contentHash(CONTENT))
  assert.is(restartHash(unit({ dropIns: [], environment: [], credentials: [] })), contentHash(CONTENT))
})

test("generated drop-ins follow the user's, in the section of the unit's type", () => {
  const dropIns = [{ name: 'zz-last.conf', content: '[Unit]\nDescription=own\n' }]
  const environment = [{ name: 'A', value: '1' }]
  const credentials = [{ name: 'login', secretKeyRef: { name: 's', key: 'there' } }]
  const extra = [{ name: 'zz-flotilla-fence.conf', content: '[Unit]\n' }]
  const file = renderUnit(unit({ dropIns, environment, credentials }, 'a.socket'), sources({}), extra)
  assert.equal(file.dropIns?.slice(1), [
    { name: 'zz-flotilla-environment.conf', content: '[Socket]\nEnvironment="A=1"\n' },
    {
      name: 'zz-flotilla-credentials.conf',
      content: '[Socket]\nLoadCredentialEncrypted=login:/agent\\x201/100%%/s-login\n',
    },
    ...extra,
  ])
})

test('every valid environment value survives a round trip', () => {
  const random = seeded(11)
  const letters = ['%', '%n', '$A', '"', "'", '\\', '\\x41', '\\n', '\n', '\t', ' ', ';', '#', '=', 'é', '🚢', 'x', '0']
  const expand = specifierExpander('a.service', {
    hostname: 'h',
    machineId: 'm',
    bootId: 'b',
    runtimeDir: '/run',
    userName: 'root',
    uid: 0,
    home: '/root',
  })
  for (let round = 0; round < inputCount(2_000); round++) {
    const value = Array.from({ length: random.below(10) }, () => random.pick(letters)).join('')
    const environment = [
      { name: 'ODD', value },
      { name: 'NEXT', value: 'next' },
    ]
    const read = parseService(renderUnit(unit({ environment }), NONE), expand).environment
    assert.equal(
      [...read],
      [
        ['ODD', value],
        ['NEXT', 'next'],
      ],
      JSON.stringify(value),
    )
  }
})

test('values that systemd would drop are reported', () => {
  for (const value of ['', 'a\tb\nc', 'é', '\u0080', 'x'.repeat(100_000)])
    assert.is(validateEnvironmentValue('A', value), undefined)
  for (const [value, why] of [
    ['\0', /0x00/],
    ['a\rb', /0x0d/],
    ['\x7f', /0x7f/],
    ['\ud800', /Unicode/],
    ['x'.repeat(131_072), /131075 bytes/],
  ] as const)
    assert.match(validateEnvironmentValue('A', value) ?? '', why)
  const environment = [{ name: 'A', value: 'a\rb' }]
  assert.match(missingSources(unit({ environment }), NONE)?.message ?? '', /^the value of environment A contains/)
})

test('a missing source is reported with the next step, and an optional one is omitted', () => {
  const there = sources({ m: { k: 'v' } })
  const report = (name: string, key: string, optional = false) =>
    missingSources(unit({ environment: [fromMap(name, key, optional)] }), there)?.message
  assert.is(report('m', 'k'), undefined)
  assert.match(
    report('n', 'k') ?? '',
    'ConfigMap default/n, which does not exist: kubectl -n default create configmap n',
  )
  assert.match(report('m', 'l') ?? '', 'the key l of ConfigMap default/m')
  assert.is(report('m', 'l', true), undefined)
  assert.is(renderUnit(unit({ environment: [fromMap('m', 'l', true)] }), there).dropIns, undefined)
  const credentials = [{ name: 'c', secretKeyRef: { name: 's', key: 'gone' } }]
  assert.match(missingSources(unit({ credentials }), there)?.message ?? '', 'the key gone of Secret default/s')
})

test('a source that has not been read yet is awaited, even if optional', () => {
  const pending = { ...sources({}), configMapKey: () => ({ absent: 'unknown' as const }) }
  assert.is(missingSources(unit({ environment: [fromMap('m', 'k', true)] }), pending)?.isPending, true)
  const condition = missingSources(unit({ environment: [fromMap('m', 'k')] }), NONE)
  assert.equal([condition?.isPending, condition?.message.includes('nobody asked')], [false, true])
})

const SECRET = { name: 'c', secretKeyRef: { name: 's', key: 'k' } }
const RESTARTS: readonly (readonly [what: string, spec: Partial<Unit['spec']>, yes: boolean])[] = [
  ['new content', { content: '[Service]\nExecStart=/bin/false\n' }, true],
  ['a drop-in', { dropIns: [{ name: 'a.conf', content: '' }] }, true],
  ['a literal value', { environment: [{ name: 'A', value: '2' }] }, true],
  ['another key of a ConfigMap', { environment: [fromMap('m', 'k2')] }, true],
  ['another Secret', { credentials: [{ ...SECRET, secretKeyRef: { name: 't', key: 'k' } }] }, true],
  ['a reference that becomes optional', { environment: [fromMap('m', 'k', true)] }, false],
]

test('only changes by the user alter the restart hash', () => {
  const base = { environment: [fromMap('m', 'k')], credentials: [SECRET] }
  const before = restartHash(unit(base))
  for (const [what, spec, yes] of RESTARTS) assert.is(restartHash(unit({ ...base, ...spec })) !== before, yes, what)
  const filesOf = (value: string) => filesHash(renderUnit(unit(base), sources({ m: { k: value } })))
  assert.is.not(filesOf('one'), filesOf('two'))
})

test('the order of named list entries does not affect any hash', () => {
  const [a, b] = [
    { name: 'A', value: '1' },
    { name: 'B', value: '2' },
  ]
  assert.is(restartHash(unit({ environment: [a, b] })), restartHash(unit({ environment: [b, a] })))
})

test('an unsupported field is reported by name', () => {
  const environment = [{ name: 'A', value: '1' }]
  const dropIns = [{ name: 'zz-flotilla-own.conf', content: '' }]
  assert.is(unsupportedFields(unit({ environment, credentials: [SECRET] }), 'system'), undefined)
  assert.match(
    unsupportedFields(unit({ environment }, 'a.timer'), 'system') ?? '',
    'spec.environment applies only to units',
  )
  assert.match(unsupportedFields(unit({ dropIns }), 'system') ?? '', 'zz-flotilla-own.conf')
  for (const driver of ['user', 'process', 'fake'] as const)
    assert.match(unsupportedFields(unit({ credentials: [SECRET] }), driver) ?? '', 'spec.credentials requires')
  for (const name of ['a\nExecStart=/bin/evil', 'a:b', '../a', '.a', '%n', ''])
    assert.match(
      unsupportedFields(unit({ credentials: [{ ...SECRET, name }] }), 'system') ?? '',
      'valid credential name',
    )
})

test.run()
