import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type BudgetLookups, createBudget } from '../../../../controllers/drain/budget.ts'
import { createLastReplicaGuard } from '../../../../controllers/drain/last-replica.ts'
import { sortForDeletion } from '../../../../controllers/workloads/shared/pods.ts'
import type { Machine, Pod, PodDisruptionBudget, Unit } from '../../../../crds/index.ts'
import { isolated, withIsolation } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('disruptions while m3 is isolated')

function findMachine(name: string): Machine {
  return name === 'm3' ? isolated(machine(name)) : machine(name)
}

function podOn(nodeName: string): Pod {
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
  return { metadata: { name: `web-${nodeName}`, uid: nodeName }, spec: { nodeName }, status } as Pod
}

function unitOn(machineName: string): Unit {
  const spec = { machineName, desiredState: 'launched', ports: [{ port: 80 }] }
  const status = { machineName, conditions: [{ type: 'Active', status: 'True' }] }
  return { metadata: { name: `web@${machineName}` }, spec, status } as Unit
}

const UNITS = [unitOn('m1'), unitOn('m3')]
const PODS = [podOn('m1'), podOn('m3')]
const LOOKUPS: BudgetLookups = {
  findMachine,
  setOf: () => undefined,
  budgetsOf: () => [],
  contextOf: () => ({ units: UNITS, pods: [], find: () => undefined, findMachine }),
  findReplicas: () => ({ desired: 2, pods: PODS }),
}

function claimUnit(machineName: string, lookups: Partial<BudgetLookups>): string {
  return createBudget({ ...LOOKUPS, ...lookups }, new Date(0)).claim([unitOn(machineName)]) ?? 'allowed'
}

test('a drain keeps the last reachable pod, and may evict the other', () => {
  const guard = createLastReplicaGuard(LOOKUPS)
  assert.match(guard.claim([podOn('m1')]) ?? '', 'web-m3 is outside the pod network on m3')
  assert.is(guard.claim([podOn('m3')]), undefined)
})

test('a drain keeps the last reachable instance of a unit, and may move the other', () => {
  const parent = { metadata: { name: 'web@' }, spec: { replicas: 2 } } as Unit
  const inSet = { setOf: () => ({ parent, children: () => UNITS }) }
  assert.match(claimUnit('m1', inSet), 'web@m3 is outside the pod network on m3')
  assert.is(claimUnit('m3', inSet), 'allowed')
})

test('a drain says why it does not count a replica', () => {
  const parent = { metadata: { name: 'web@' }, spec: { replicas: 2 } } as Unit
  for (const [isolation, state] of [
    [{ phase: 'HeldBack' }, 'held back after a failure'],
    [{ reason: 'DiskFailure' }, 'out of service'],
  ] as const) {
    const lookups: BudgetLookups = {
      ...LOOKUPS,
      findMachine: (name) => (name === 'm3' ? withIsolation(machine(name), isolation) : machine(name)),
      setOf: () => ({ parent, children: () => UNITS }),
    }
    assert.match(createLastReplicaGuard(lookups).claim([podOn('m1')]) ?? '', `web-m3 is ${state} on m3`)
    assert.match(claimUnit('m1', lookups), `web@m3 is ${state} on m3`)
  }
})

test('a budget does not count the isolated replica, but still protects it', () => {
  const requiring = (minAvailable: number) => ({
    budgetsOf: () => [{ metadata: { name: 'web' }, spec: { selector: {}, minAvailable } } as PodDisruptionBudget],
  })
  assert.match(claimUnit('m1', requiring(1)), 'needs 1 and has 1')
  assert.is(claimUnit('m3', requiring(1)), 'allowed')
  assert.match(claimUnit('m3', requiring(2)), 'needs 2 and has 1')
})

test('a scale-down removes the isolated pod first', () => {
  assert.is(sortForDeletion(PODS, findMachine)[0]?.spec.nodeName, 'm3')
})

test.run()
