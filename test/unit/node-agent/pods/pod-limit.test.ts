/** Which pods a machine admits when more are bound to it than its limit allows. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { MAX_PODS, podsOverLimit } from '../../../../node-agent/pods/pod-limit.ts'

const test = suite('pods: the pod limit of a machine')

const pods = (count: number, more: (at: number) => object = () => ({})): Pod[] =>
  Array.from({ length: count }, (_, at) => {
    const name = `p${String(at).padStart(4, '0')}`
    return { metadata: { name, uid: name, creationTimestamp: `t${at % 7}` }, spec: {}, ...more(at) } as unknown as Pod
  })
const refused = (all: readonly Pod[]) => podsOverLimit(all).map(({ metadata }) => metadata.name)

test('pods up to the limit are admitted', () => assert.equal(refused(pods(MAX_PODS)), []))

test('all but the oldest pods are rejected, deterministically', () => {
  const all = pods(1_000)
  assert.is(refused(all).length, 1_000 - MAX_PODS)
  assert.equal(refused(all.toReversed()), refused(all))
  assert.not(refused(all).includes('p0000'))
})

test('an admitted pod stays, regardless of its age', () => {
  const all = pods(200, (at) => (at >= 100 ? { status: { startTime: 't' } } : {}))
  assert.is(refused(all).length, 200 - MAX_PODS)
  assert.ok(refused(all).every((name) => name < 'p0100'))
})

test('finished and terminating pods do not count', () => {
  const gone = [{ status: { phase: 'Succeeded' } }, { status: { phase: 'Failed' } }]
  assert.equal(refused(pods(1_000, (at) => (at < MAX_PODS ? {} : (gone[at % 2] ?? {})))), [])
})

test.run()
