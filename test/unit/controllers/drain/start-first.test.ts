import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { needsReplacementFirst } from '../../../../controllers/drain/start-first.ts'
import { type PodSet, plan } from '../../../../controllers/workloads/replica-set/plan.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { REPLACE_ANNOTATION } from '../../../../lib/workloads/replacement.ts'

const test = suite('draining a start-first service')

const READY = { type: 'Ready', status: 'True' }
const MARKED = { annotations: { [REPLACE_ANNOTATION]: 'true' } }

function pod(condition: object, metadata: object = {}): Pod {
  return { metadata, spec: {}, status: { conditions: [condition] } } as unknown as Pod
}

const OLD = pod(READY, MARKED)
const STARTING = pod({ ...READY, status: 'False' })

function planSet(spec: object, ...others: readonly Pod[]): unknown[] {
  const { missing, surplus, status } = plan({ metadata: {}, spec } as PodSet, [OLD, ...others], 0)
  return [missing, surplus, status.availableReplicas]
}

test('a marked pod runs until its replacement is available, or the set is scaled down', () => {
  assert.equal(planSet({}), [1, [], 1])
  assert.equal(planSet({}, STARTING), [0, [], 1])
  assert.equal(planSet({}, pod(READY)), [0, [OLD], 1])
  assert.equal(planSet({ replicas: 0 }), [0, [OLD], 0])
})

test('a mark in the template creates no pods', () => {
  assert.equal(planSet({ template: { metadata: MARKED } }), [0, [], 1])
})

test('a drain does not wait for a replacement that fits on no machine', () => {
  const waitsFor = (other: Pod) =>
    needsReplacementFirst(OLD, () => ({ desired: 1, pods: [OLD, other], canStartFirst: true }))
  assert.ok(waitsFor(STARTING))
  assert.not(waitsFor(pod({ type: 'PodScheduled', status: 'False', reason: 'Unschedulable' })))
})

test.run()
