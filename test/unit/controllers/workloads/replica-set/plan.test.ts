import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isIntermediate, plan } from '../../../../../controllers/workloads/replica-set/plan.ts'
import type { Pod, ReplicaSet } from '../../../../../crds/kubernetes/index.ts'

const test = suite('ReplicaSet plan')
const NOW_MS = Date.parse('2026-01-01T01:00:00Z')
const ago = (seconds: number) => new Date(NOW_MS - seconds * 1_000).toISOString()
const labels = { app: 'web' }

/** By default, a pod that is alone on its machine and has been ready for a minute. */
function pod(
  name: string,
  { nodeName = name, phase = 'Running', ready = 'True', readyFor = 60, restartCount = 0, metadata = {} } = {},
): Pod {
  return {
    metadata: { name, labels, creationTimestamp: ago(100), ...metadata },
    spec: { nodeName },
    status: {
      phase,
      conditions: [{ type: 'Ready', status: ready, lastTransitionTime: ago(readyFor) }],
      containerStatuses: [{ restartCount }],
    },
  } as unknown as Pod
}

const replicaSet = (spec: object, metadata: object = {}) =>
  ({
    metadata: { name: 'web', generation: 4, ...metadata },
    spec: { template: { metadata: { labels } }, ...spec },
  }) as unknown as ReplicaSet
const TERMINATING = { deletionTimestamp: ago(1) }

for (const [title, set, pods, missing, surplus] of [
  ['creates the missing pods', replicaSet({ replicas: 3 }), [pod('a')], 2, 0],
  ['deletes the surplus', replicaSet({ replicas: 1 }), [pod('a'), pod('b'), pod('c')], 0, 2],
  ['scales to zero', replicaSet({ replicas: 0 }), [pod('a')], 0, 1],
  ['counts a pending pod', replicaSet({ replicas: 1 }), [pod('a', { phase: 'Pending' })], 0, 0],
  ['replaces a failed pod', replicaSet({ replicas: 1 }), [pod('a', { phase: 'Failed' })], 1, 0],
  ['replaces a terminating pod', replicaSet({ replicas: 1 }), [pod('a', { metadata: TERMINATING })], 1, 0],
  ['creates nothing while it is being deleted', replicaSet({ replicas: 3 }, TERMINATING), [], 0, 0],
] as const)
  test(title, () => {
    const next = plan(set, pods, NOW_MS)
    assert.equal([next.missing, next.surplus.length], [missing, surplus])
  })

for (const [title, facts] of Object.entries({
  unscheduled: { nodeName: '' },
  pending: { phase: 'Pending' },
  unready: { ready: 'False' },
  cheapest: { metadata: { annotations: { 'controller.kubernetes.io/pod-deletion-cost': '-1' } } },
  'most recently ready': { readyFor: 5 },
  'most restarted': { restartCount: 3 },
  youngest: { metadata: { creationTimestamp: ago(70) } },
}))
  test(`deletes the ${title} pod first`, () => {
    const pods = [pod('a'), pod('b', facts), pod('c')]
    assert.equal(plan(replicaSet({ replicas: 2 }), pods, NOW_MS).surplus, [pods[1]])
  })

test('deletes from the most crowded machine first', () => {
  const pods = [pod('a'), pod('b', { nodeName: 'shared' }), pod('c', { nodeName: 'shared' })]
  assert.is(plan(replicaSet({ replicas: 2 }), pods, NOW_MS).surplus[0]?.spec.nodeName, 'shared')
})

test('reports its counts, and requeues when the next pod becomes available', () => {
  const pods = [pod('a'), pod('b', { readyFor: 20 }), pod('c', { ready: 'False', metadata: { labels: {} } })]
  const { status, requeueAfterMs } = plan(replicaSet({ replicas: 3, minReadySeconds: 30 }), pods, NOW_MS)
  assert.equal(status, {
    replicas: 3,
    fullyLabeledReplicas: 2,
    readyReplicas: 2,
    availableReplicas: 1,
    observedGeneration: 4,
  })
  assert.is(requeueAfterMs, 10_000)
})

test('keeps the three newest terminated pods, for a day', () => {
  const expired = (...ages: number[]) => {
    const pods = ages.map((readyFor) => pod(`${readyFor}`, { phase: 'Failed', readyFor }))
    return plan(replicaSet({}), pods, NOW_MS).expired.map(({ metadata }) => metadata.name)
  }
  assert.equal(expired(40, 10, 30, 20), ['40'])
  assert.equal(expired(10, 90_000), ['90000'])
})

test('a status can be postponed unless it reports a lost replica or the full size', () => {
  const status = (ready: number) => ({ replicas: 3, readyReplicas: ready, availableReplicas: ready })
  const set = { ...replicaSet({ replicas: 3 }), status: status(1) }
  assert.ok(isIntermediate(set, status(2)))
  assert.not.ok(isIntermediate(set, status(0)))
  assert.not.ok(isIntermediate(set, status(3)))
})

test.run()
