import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MAX_RUNNING, selectExpired, selectStarts } from '../../../controllers/rollouts/plan.ts'
import type { Rollout } from '../../../crds/rollout/rollout.ts'

const test = suite('the plan for Rollouts')
const NOW_MS = Date.parse('2027-01-01T12:00:00Z')

function rollout(index: number, spec: object = {}, status?: object): Rollout {
  const metadata = {
    name: `r${index}`,
    uid: `u${index}`,
    resourceVersion: String(index),
    creationTimestamp: '2027-01-01T11:59:00Z',
  }
  return { apiVersion: 'flotilla.dev/v1', kind: 'Rollout', metadata, spec: { steps: [], ...spec }, status } as Rollout
}
const many = (count: number, create: (index: number) => Rollout) => Array.from({ length: count }, (_, at) => create(at))
const names = (rollouts: readonly Rollout[]) => rollouts.map(({ metadata }) => metadata.name)
const ended = (index: number, ageMs: number, phase = 'Succeeded') =>
  rollout(index, {}, { phase, completionTime: new Date(NOW_MS - ageMs - index).toISOString() })

test("a project's Rollouts start oldest first, after the one that an earlier leader has begun", () => {
  const queued = [rollout(10, { project: 'a' }), rollout(9, { project: 'a' }), rollout(11, { project: 'b' })]
  assert.equal(names(selectStarts(queued, new Set(), NOW_MS)), ['r9', 'r11'])
  assert.equal(names(selectStarts(queued, new Set(['u9']), NOW_MS)), ['r11'])
  const begun = rollout(12, { project: 'a' }, { phase: 'Reverting' })
  assert.equal(names(selectStarts([...queued, begun], new Set(), NOW_MS)), ['r12', 'r11'])
})

test('Rollouts with an object in common keep their order, also behind one that only waits', () => {
  const queued = [['a'], ['a', 'b'], ['b'], ['c']].map((targetDigests, index) => rollout(index, { targetDigests }))
  assert.equal(names(selectStarts(queued, new Set(), NOW_MS)), ['r0', 'r3'])
})

test('the limits hold back new Rollouts, but not one that has begun, is canceled or is overdue', () => {
  assert.is(
    selectStarts(
      many(9, (index) => rollout(index)),
      new Set(),
      NOW_MS,
    ).length,
    MAX_RUNNING.namespace,
  )
  const others = new Set(Array.from({ length: MAX_RUNNING.fleet }, (_, index) => `other-${index}`))
  const own = [rollout(1), rollout(2, { canceled: true }), rollout(3, {}, { phase: 'Progressing' })]
  assert.equal(names(selectStarts(own, others, NOW_MS)), ['r2', 'r3'])
  assert.equal(names(selectStarts([rollout(1)], others, NOW_MS + 3_600_000)), ['r1'])
})

test('the history keeps the last ten, recent ones up to a hundred, and incomplete reverts', () => {
  const old = [...many(12, (index) => ended(index, 3_600_000)), ended(12, 3_600_000, 'RevertFailed')]
  assert.equal(names(selectExpired(old, NOW_MS).expired), ['r10', 'r11'])
  const recent = many(101, (index) => ended(index, 0))
  const { expired, requeueAfterMs } = selectExpired(recent, NOW_MS)
  assert.equal(names(expired), ['r100'])
  assert.ok(requeueAfterMs)
})

test.run()
