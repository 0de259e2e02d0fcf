import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { INGRESS_EXCLUDE_LABEL } from '../../../../crds/keys/ingress.ts'
import type { Condition } from '../../../../crds/kind/metadata.ts'
import { ownIngressConditions } from '../../../../node-agent/ingress/index.ts'
import { type ConditionRegistry, createConditionRegistry } from '../../../../node-agent/machine/conditions.ts'
import { localServerRunnables } from '../../../../node-agent/machine/local-server.ts'
import { statusChange } from '../../../../node-agent/machine/status.ts'

const test = suite('agent: owners of conditions')

const FACTS = { facts: {}, agentVersion: '1', driver: 'system', driverError: undefined, endpoint: undefined } as const

function found(type: string): Omit<Condition, 'lastTransitionTime'> {
  return { type, status: 'True', reason: type, message: '' }
}

/** The types that remain after a status update, except for the first two, which every machine has. */
function typesAfterUpdate(registry: ConditionRegistry, stored: readonly string[], labels = {}): string[] {
  const conditions = ['Ready', 'SystemdReady', ...stored].map((type) => ({ ...found(type), lastTransitionTime: 'x' }))
  const machine = { metadata: { name: 'm1', labels }, status: { conditions } }
  const change = statusChange(machine, { ...FACTS, reports: registry.collect(machine) }, new Date())
  return (change?.conditions ?? []).map(({ type }) => type).slice(2)
}

test('a type has one owner, who sets no other types', () => {
  const registry = createConditionRegistry()
  const owner = registry.own(['Hot'])
  assert.throws(() => registry.own(['Cold', 'Hot']), /Hot already has an owner/)
  assert.throws(() => registry.own(['Ready']), /Ready already has an owner/)
  assert.throws(() => owner.set([found('Cold')]), /Cold is not one of Hot/)
})

test('only a change requests a status update', () => {
  const registry = createConditionRegistry()
  let updates = 0
  registry.subscribe(() => updates++)
  const owner = registry.own(['Hot'])
  for (const conditions of [[], [found('Hot')], [found('Hot')]]) owner.set(conditions)
  assert.equal([updates, registry.find('Hot')], [1, found('Hot')])
})

test('a restarted agent removes the conditions of silent and disabled subsystems, and keeps foreign ones', () => {
  const registry = createConditionRegistry()
  registry.own(['DiskFailure'])
  localServerRunnables(registry, false)
  assert.equal(typesAfterUpdate(registry, ['DiskFailure', 'Drained', 'ServerDown']), ['Drained'])
})

test('IngressReady stays until the proxy has been checked, and only then is a machine reported as excluded', () => {
  const registry = createConditionRegistry()
  const setState = ownIngressConditions(registry)
  const [stored, labels] = [['IngressReady', 'IngressExcluded'], { [INGRESS_EXCLUDE_LABEL]: 'true' }]
  assert.equal(typesAfterUpdate(registry, stored, labels), ['IngressReady'])
  setState(null)
  assert.equal(typesAfterUpdate(registry, stored, labels), ['IngressExcluded'])
  assert.equal(typesAfterUpdate(registry, stored), [])
})

test('the order of the conditions does not depend on that of their owners', () => {
  const registry = createConditionRegistry()
  for (const type of ['HostCrashed', 'DiskFailure', 'NetworkReady', 'DiskPressure'])
    registry.own([type]).set([found(type)])
  const expected = ['DiskPressure', 'Drained', 'NetworkReady', 'DiskFailure', 'HostCrashed']
  assert.equal(typesAfterUpdate(registry, ['DiskFailure', 'DiskPressure', 'Drained']), expected)
})

test.run()
