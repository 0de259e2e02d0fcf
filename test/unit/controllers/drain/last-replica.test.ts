import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createLastReplicaGuard, type LastReplicaGuard } from '../../../../controllers/drain/last-replica.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { asAbandoned } from '../../../support/objects/abandoned-pod.ts'

const test = suite('the last available pod')

function buildPod(name: string, nodeName: string, type = 'Ready', status = 'True'): Pod {
  return { metadata: { name, uid: name }, spec: { nodeName }, status: { conditions: [{ type, status }] } } as Pod
}

function guard(desired: number, pods: readonly Pod[]): LastReplicaGuard {
  return createLastReplicaGuard({ findReplicas: () => ({ desired, pods }), findMachine: () => undefined })
}

const OWN = buildPod('a', 'm1')
const READY = buildPod('b', 'm2')
const UNREADY = buildPod('b', 'm2', 'Ready', 'False')
const UNSCHEDULABLE = buildPod('c', '', 'PodScheduled', 'False')
const TERMINATING = { ...READY, metadata: { ...READY.metadata, deletionTimestamp: '2026-01-01T00:00:00Z' } }

const ROWS: readonly [name: string, desired: number, peers: Pod[], verdict: RegExp][] = [
  ['leaves if a peer is ready', 2, [READY], /^leaves$/],
  ['leaves if it is meant to be alone', 1, [UNREADY], /^leaves$/],
  ['leaves if no machine can run a peer', 3, [UNSCHEDULABLE], /^leaves$/],
  ['leaves if no machine can replace a lost peer', 2, [asAbandoned(READY), UNSCHEDULABLE], /^leaves$/],
  ['waits for an unready peer', 2, [UNREADY], /b is not ready on m2/],
  ['waits for the replacement of a terminating peer', 2, [TERMINATING], /no replacement has started/],
  ['waits for a peer that does not exist yet', 2, [], /no replacement has started/],
]

for (const [name, desired, peers, verdict] of ROWS)
  test(`a ready pod ${name}`, () => assert.match(guard(desired, [OWN, ...peers]).claim([OWN]) ?? 'leaves', verdict))

test('an unready pod leaves at once', () => assert.is(guard(2, [UNREADY]).claim([UNREADY]), undefined))

test('of two ready pods, only one leaves in a reconcile', () => {
  const { claim } = guard(2, [OWN, READY])
  assert.is(claim([OWN]), undefined)
  assert.match(claim([READY]) ?? '', 'last available replica')
})

test.run()
