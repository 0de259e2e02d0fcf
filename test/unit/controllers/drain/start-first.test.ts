import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { applyToPod, type PodDeps } from '../../../../controllers/machine-lifecycle/pods.ts'
import { type PodSet, plan } from '../../../../controllers/workloads/replica-set/plan.ts'
import { DRAIN_TAINT } from '../../../../crds/keys/machines.ts'
import { REPLACE_ANNOTATION } from '../../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod, PodDisruptionBudget } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { planFleet } from './plan-fleet.ts'

const test = suite('starting a replacement before a drained pod stops')

const NOW_MS = 60_000
const MARKED = { annotations: { [REPLACE_ANNOTATION]: 'true' } }
const PROBED = { containers: [{ readinessProbe: {} }] }
const ownedBy = (kind: string) => [{ apiVersion: 'apps/v1', kind, name: 'web', uid: kind, controller: true }]
const readyFor = (seconds: number) => ({
  type: 'Ready',
  status: 'True',
  lastTransitionTime: new Date(NOW_MS - seconds * 1_000).toISOString(),
})

function pod(name: string, condition: object, spec: object = {}, more: object = {}): Pod {
  const metadata = { name, namespace: 'default', uid: name, ownerReferences: ownedBy('ReplicaSet'), ...more }
  return { metadata, spec: { containers: [], ...spec }, status: { conditions: [condition] } } as unknown as Pod
}

const OWN = pod('old', readyFor(60), { nodeName: 'm1' })
const OLD = pod('old', readyFor(60), { nodeName: 'm1' }, MARKED)
const COMPOSE = pod('old', readyFor(60), { nodeName: 'm1' }, { labels: { [MANAGED_BY_LABEL]: MANAGED_BY } })
const STARTING = pod('new', { type: 'Ready', status: 'False' }, { nodeName: 'm2' })
const UNSCHEDULABLE = pod('new', { type: 'PodScheduled', status: 'False', reason: 'Unschedulable' })

function planSet(spec: object, ...others: readonly Pod[]): unknown[] {
  const { missing, surplus, requeueAfterMs } = plan({ metadata: {}, spec } as PodSet, [OLD, ...others], NOW_MS)
  return [missing, surplus, requeueAfterMs]
}

test('a marked pod runs until its replacement is available, or the set is scaled down', () => {
  assert.equal(planSet({}), [1, [], undefined])
  assert.equal(planSet({}, STARTING), [0, [], undefined])
  assert.equal(planSet({}, pod('new', readyFor(10))), [0, [OLD], undefined])
  assert.equal(planSet({ replicas: 0 }), [0, [OLD], undefined])
})

test('a replacement warms up first, and for longer without a probe', () => {
  assert.equal(planSet({}, pod('new', readyFor(4))), [0, [], 6_000])
  assert.equal(planSet({}, pod('new', readyFor(1), PROBED)), [0, [], 2_000])
  assert.equal(planSet({}, pod('new', readyFor(4), PROBED)), [0, [OLD], undefined])
})

test('a mark in the template creates no pods', () => {
  assert.equal(planSet({ template: { metadata: MARKED } }), [0, [], undefined])
})

interface Case {
  readonly pods?: readonly Pod[]
  readonly deployment?: object
  readonly set?: object
  readonly budget?: object
  readonly isUncordoned?: boolean
  readonly isRebooting?: boolean
  readonly isFull?: boolean
  readonly refusal?: string
}

const rolling = (maxSurge: unknown, maxUnavailable: unknown) => ({
  strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge, maxUnavailable } },
})
const budget = (spec: object, disruptionsAllowed: number) => ({
  budget: { spec: { selector: {}, ...spec }, status: { disruptionsAllowed } },
})

/** Returns the actions on pods, followed by the message of the condition. */
function planDrain(input: Case): string {
  const { pods = [OWN], deployment, set, budget, isUncordoned, isRebooting, isFull, refusal } = input
  const owners: Record<string, object> = {
    Deployment: { metadata: { uid: 'Deployment' }, spec: { replicas: 1, ...rolling('25%', '25%'), ...deployment } },
    ReplicaSet: { metadata: { uid: 'ReplicaSet', ownerReferences: ownedBy('Deployment') }, spec: {}, ...set },
  }
  const spec = isUncordoned ? {} : { unschedulable: true, taints: [{ key: DRAIN_TAINT, effect: 'NoSchedule' }] }
  const actions = planFleet({
    machines: [
      { metadata: { name: 'm1' }, spec, status: isRebooting ? { update: { phase: 'Rebooting' } } : {} } as Machine,
    ],
    isFull,
    refused: new Map(refusal ? [['pod/default/old', refusal]] : []),
    units: [],
    pods,
    budgets: budget ? [{ metadata: { name: 'web', namespace: 'default' }, ...budget } as PodDisruptionBudget] : [],
    find: ({ kind }) => owners[kind] as ApiObject,
    now: new Date(NOW_MS),
  })
  return actions.map((action) => (action.do === 'report' ? action.reason : action.do)).join(', ')
}

const withClaim = { nodeName: 'm1', volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }
const mounted = { containers: [{ volumeMounts: [{ name: 'data', mountPath: '/data' }] }] }
const pair = (peer: Pod): Case => ({ deployment: { replicas: 2 }, pods: [OWN, peer] })

const BLOCKED = { ...budget({ minAvailable: 1 }, 0), refusal: 'refused' }
const RECREATE = { deployment: { strategy: { type: 'Recreate' } } }

const CASES: readonly [title: string, input: Case, expected: RegExp][] = [
  ['is replaced first by default', {}, /^replace, /],
  ['is replaced first with the order start-first', { deployment: rolling(1, 0) }, /^replace, /],
  ['stops first with Recreate', { deployment: { strategy: { type: 'Recreate' } } }, /^evict, /],
  ['stops first without a surge', { deployment: rolling(0, 1) }, /^evict, /],
  ['stops first if an update would not wait either', { deployment: rolling(1, 1) }, /^evict, /],
  ['stops first with data', { pods: [pod('old', readyFor(60), { ...withClaim, ...mounted })] }, /^evict, /],
  ['stops first if it is pinned', { set: { spec: { template: { spec: { nodeName: 'm1' } } } } }, /^evict, /],
  ['stops first if it is not ready', { pods: [pod('old', {}, { nodeName: 'm1' })] }, /^evict, /],
  ['stops first if no machine has room', { pods: [OLD, UNSCHEDULABLE] }, /^evict, /],
  ['stops first at a quota', { pods: [OLD], set: { status: { conditions: [{ type: 'ReplicaFailure' }] } } }, /^evict/],
  ['is replaced first within its budget', budget({ maxUnavailable: 1 }, 1), /^replace, /],
  ['is left to a budget that allows nothing', budget({ maxUnavailable: 0 }, 0), /^evict, /],
  ['names the way past its budget', BLOCKED, /refused; to start its replacement first, .*maxUnavailable: 1/],
  ['names no such way if it would stop first', { ...BLOCKED, ...RECREATE }, /\(refused\)/],
  ['names no such way if no machine has room', { ...BLOCKED, isFull: true }, /\(refused\)/],
  ['stops first if its budget accepts an outage', budget({ minAvailable: 0 }, 1), /^evict, /],
  ['names a replacement that is not ready', { pods: [OLD, STARTING] }, /^1 pod to go.*flotilla why pod\/default\/new/],
  ['is kept when the drain is canceled', { pods: [OLD, STARTING], isUncordoned: true }, /^keep$/],
  ['waits for a peer to warm up', pair(pod('new', readyFor(2), { nodeName: 'm2' })), /^1 pod to go.*only just/],
  ['is evicted beside a warm peer', pair(pod('new', readyFor(20), { nodeName: 'm2' })), /^evict, /],
]

for (const [title, input, expected] of CASES)
  test(`a drained pod ${title}`, () => assert.match(planDrain(input), expected))

function evicted(original: Pod, secondsAgo: number): Pod {
  const condition = { ...readyFor(secondsAgo), type: 'DisruptionTarget', reason: 'EvictionByEvictionAPI' }
  return { ...original, status: { conditions: [...(original.status?.conditions ?? []), condition] } } as Pod
}

const UNDRAINED: readonly [title: string, input: Case, expected: string][] = [
  ['an evicted pod is replaced first', { pods: [evicted(OWN, 0)], ...budget({ maxUnavailable: 1 }, 0) }, 'replace'],
  ['an uncordon does not cancel an eviction', { pods: [evicted(OLD, 59), STARTING] }, ''],
  ['an eviction does not wait for longer than a minute', { pods: [evicted(OLD, 60), STARTING] }, 'evict'],
  ['an eviction does not wait if no machine has room', { pods: [evicted(OLD, 1), UNSCHEDULABLE] }, 'evict'],
  ['a reboot on the host starts a replacement', { isRebooting: true }, 'replace'],
  ['a reboot does so despite a budget', { isRebooting: true, ...budget({ minAvailable: 1 }, 0) }, 'replace'],
  ['a reboot keeps the mark', { isRebooting: true, pods: [OLD, UNSCHEDULABLE] }, ''],
  ['a reboot leaves a pod that stops first', { isRebooting: true, ...RECREATE }, ''],
  ['a reboot leaves a Compose service with its files', { isRebooting: true, pods: [COMPOSE] }, ''],
  ['a reboot leaves a pod that fits nowhere else', { isRebooting: true, isFull: true }, ''],
]

for (const [title, input, expected] of UNDRAINED)
  test(title, () => assert.is(planDrain({ ...input, isUncordoned: true }), expected))

test('the loss of its machine completes the eviction of a pod', async () => {
  let isDeleted = false
  const remove = async (): Promise<void> => {
    isDeleted = true
  }
  const deps = { client: { patch: async () => ({}), delete: remove }, events: { record: () => undefined } }
  const action = { do: 'displace', pod: evicted(OLD, 1), reason: 'lost' } as const
  await applyToPod(deps as unknown as PodDeps, action, new Date(NOW_MS), AbortSignal.timeout(10_000))
  assert.ok(isDeleted)
})

test.run()
