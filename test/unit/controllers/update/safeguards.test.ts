/** What keeps a rollout from rebooting the wrong machine, or the next one too early. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { AWAITED_PODS, REBOOT_REQUEST, REBOOT_STRATEGY_LABEL } from '../../../../crds/keys/machines.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { holderOf } from '../../../../lib/domain/update/reboot-locks.ts'
import { sourceOf } from '../../../../lib/domain/update/release.ts'
import { Fleet, machineOf, policyOf, START } from './fleet.ts'

const test = suite('the safeguards of a rollout')
const release = { version: '2.0', url: 'http://images/2.0' }
const two = () => [machineOf('m1'), machineOf('m2')]
const machine = (fleet: Fleet, name: string) => fleet.machines.get(name) as Machine

function setUpdate(fleet: Fleet, name: string, update: object): void {
  fleet.change(
    name,
    (one) => ({ ...one, status: { ...one.status, update: { ...one.status?.update, ...update } } }) as Machine,
  )
}

test('selectors see the well-known labels of Nodes', () => {
  const notM1 = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'NotIn' as const, values: ['m1'] }] }
  const stages = [{ name: 'first', machineSelector: { matchLabels: { 'kubernetes.io/hostname': 'm2' } } }]
  const fleet = new Fleet([policyOf({ release, machineSelector: notM1, stages })], two())
  fleet.settle()
  assert.equal(
    [machine(fleet, 'm1').status?.update?.version, machine(fleet, 'm2').status?.update?.version],
    ['1.0', '2.0'],
  )
})

test('a machine with reboot-strategy off stages the release, and reboots only on request', () => {
  const fleet = new Fleet(
    [policyOf({ release })],
    [machineOf('m1', { [REBOOT_STRATEGY_LABEL]: 'off' }), machineOf('m2')],
  )
  fleet.settle()
  assert.equal(fleet.versions(), { '1.0': 1, '2.0': 1 })
  assert.equal([machine(fleet, 'm1').status?.update?.phase, fleet.policy.status?.phase], ['Staged', 'Incomplete'])
  fleet.change('m1', (one) => ({
    ...one,
    metadata: { ...one.metadata, annotations: { [REBOOT_REQUEST]: one.status?.bootID ?? '' } },
  }))
  fleet.settle()
  assert.equal(fleet.versions(), { '2.0': 2 })
})

test('a lock taken through locksmith is released once the machine is Ready in its next boot', () => {
  const machines = two()
  const holders = [holderOf(machines[0] as Machine), 'no-agent']
  const grants = holders.map((holder) => ({ holder, grantedAt: START.toISOString() }))
  const fleet = new Fleet([policyOf({}, 'default', { holders, grants })], machines)
  fleet.settle()
  fleet.setReady('m1', false)
  fleet.change('m1', (one) => ({ ...one, status: { ...one.status, bootID: 'next' } }))
  fleet.control()
  assert.is(fleet.policy.status?.holders?.length, 2)
  fleet.setReady('m1', true)
  fleet.control()
  assert.equal(fleet.policy.status?.holders, ['no-agent'])
})

test('correcting the URL of a refused bundle resumes the rollout without an approval', () => {
  const fleet = new Fleet([policyOf({ release })], two())
  setUpdate(fleet, 'm1', {
    rejected: [{ version: '2.0', reason: 'Incompatible: wrong file', source: sourceOf(release) }],
  })
  fleet.settle()
  assert.is(fleet.policy.status?.phase, 'Halted')
  const { spec } = fleet.policy
  fleet.policies.set('base', {
    ...fleet.policy,
    spec: { ...spec, release: { ...release, url: 'http://images/right' } },
  })
  fleet.control()
  assert.is(machine(fleet, 'm1').spec?.desiredUpdate?.url, 'http://images/right')
  assert.equal([fleet.policy.status?.phase, fleet.policy.status?.blocked], ['RollingOut', []])
})

test("a machine newer than the channel's release is not updated and does not count as the canary", () => {
  const channel = { url: 'http://images', name: 'stable' }
  const policy = policyOf({ channel, maxUnavailable: 2 }, 'base', { channel: { ...channel, serial: 1, release } })
  const fleet = new Fleet([policy], [...two(), machineOf('newer')])
  setUpdate(fleet, 'newer', { version: '3.0', engine: 'rauc' })
  fleet.control()
  assert.is(fleet.policy.status?.stage, 'canary')
  fleet.settle()
  assert.equal([fleet.policy.status?.phase, fleet.versions()], ['Complete', { '2.0': 2, '3.0': 1 }])
})

function replica(name: string, nodeName: string | undefined, isReady: boolean): Pod {
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'db', controller: true }]
  const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }]
  return {
    metadata: { name, namespace: 'default', ownerReferences },
    spec: { nodeName },
    status: { conditions },
  } as Pod
}

/** Each machine runs one replica. Returns when the first machine is cordoned. */
function drainFirst(): { fleet: Fleet; first: string; place: (node: string | undefined, isReady: boolean) => void } {
  const fleet = new Fleet([policyOf({ release })], two())
  fleet.pods = [replica('db-m1', 'm1', true), replica('db-m2', 'm2', true)]
  for (let round = 0; round < 20; round++) {
    fleet.control()
    const first = ['m1', 'm2'].find((name) => machine(fleet, name).spec?.unschedulable)
    if (first !== undefined) {
      const others = fleet.pods.filter(({ spec }) => spec.nodeName !== first)
      const place = (node: string | undefined, isReady: boolean): void => {
        fleet.pods = [...others, replica(`db-${first}`, node, isReady)]
        fleet.settle()
      }
      return { fleet, first, place }
    }
    for (const name of ['m1', 'm2']) fleet.play(name)
  }
  throw new Error('no machine was drained')
}

test('the next machine waits until a pod pinned to the first is ready there again', () => {
  const { fleet, first, place } = drainFirst()
  place(undefined, false)
  assert.is(machine(fleet, first).metadata.annotations?.[AWAITED_PODS], `default/db-${first}`)
  assert.not(machine(fleet, first).spec?.unschedulable, 'the pod can return')
  place(first, false)
  assert.equal(fleet.versions(), { '1.0': 1, '2.0': 1 })
  place(first, true)
  assert.equal([fleet.policy.status?.phase, fleet.versions()], ['Complete', { '2.0': 2 }])
  assert.equal(machine(fleet, first).metadata.annotations, {})
})

test('a pinned pod that never becomes ready halts the rollout', () => {
  const { fleet, first, place } = drainFirst()
  place(first, false)
  fleet.pass(86_400_000)
  fleet.settle()
  assert.match(fleet.policy.status?.haltedReason ?? '', `drained pods are not ready: default/db-${first}`)
  assert.equal(fleet.versions(), { '1.0': 1, '2.0': 1 })
})

test('a pod that moved to another machine is not awaited', () => {
  const { fleet, place } = drainFirst()
  place('elsewhere', false)
  assert.is(fleet.policy.status?.phase, 'Complete')
})

test.run()
