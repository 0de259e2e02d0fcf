import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { canShorten, flakyFailures, hasPassed, nextStep, pendingSteps, type StepState } from '../../release/plan.ts'
import type { StepResult } from '../../release/results.ts'
import type { Exclusivity, Subject } from '../../release/steps.ts'

const CURRENT = { key: 'current', inputs: {}, subjectKey: 'subject' }
const EARLIER = { ...CURRENT, key: 'earlier' }
const FAILED = { hasPassed: false }

/** Each run defaults to a pass on earlier content. */
function state(name: string, exclusivity: Exclusivity, ...runs: Partial<StepResult>[]): StepState {
  const counts = { passed: 1, failed: 0, skipped: 0 }
  const pass = { runId: '', fingerprint: EARLIER, hasPassed: true, isShortened: false, durationMs: 1, ...counts }
  return {
    step: { suite: 'faults', name, entryPoint: name, command: [], exclusivity, estimateMs: 50 },
    fingerprint: CURRENT,
    history: runs.map((run) => ({ ...pass, ...run })),
  }
}

function withSubject(whenUnchanged: Subject['whenUnchanged'], ...runs: Partial<StepResult>[]): StepState {
  const plain = state('step', 'none', ...runs)
  return { ...plain, step: { ...plain.step, subject: { prefixes: [], whenUnchanged } } }
}

const test = suite('the plan of a release run')

test('recent failures run first, then short steps, and a pass on the same content is not repeated', () => {
  const pending = pendingSteps([
    state('alone', 'host', { durationMs: 1 }),
    state('long', 'none', { durationMs: 90 }),
    state('new', 'none'),
    state('short', 'none', { durationMs: 10 }),
    state('failed', 'none', { durationMs: 900 }, FAILED),
    state('reverted', 'none', { fingerprint: CURRENT }, FAILED),
  ])
  assert.equal(
    pending.map(({ step }) => step.name),
    ['failed', 'short', 'new', 'long', 'alone'],
  )
})

test('one VM step runs beside the others, and nothing beside a step that needs the host', () => {
  const shared = state('shared', 'none')
  const vm = state('vm', 'vm-cache')
  const alone = state('alone', 'host')
  assert.is(nextStep([shared, vm], []), shared)
  assert.is(nextStep([shared, vm], [shared.step]), vm)
  assert.is(nextStep([vm, shared], [vm.step]), shared)
  assert.is(nextStep([vm, alone], [vm.step]), undefined)
  assert.is(nextStep([alone, shared], [shared.step]), undefined)
  assert.is(nextStep([shared], [alone.step]), undefined)
})

test('a stress test is shortened only after a full pass on the same subject, with no failure since', () => {
  const isShortenedAfter = (...runs: Partial<StepResult>[]) => canShorten(withSubject('shorten', ...runs))
  assert.ok(isShortenedAfter({}, { isShortened: true }))
  assert.not.ok(isShortenedAfter())
  assert.not.ok(isShortenedAfter({ isShortened: true }))
  assert.not.ok(isShortenedAfter({ fingerprint: { ...EARLIER, subjectKey: 'other' } }))
  assert.not.ok(isShortenedAfter({}, FAILED))
})

test('a pass on another build is reused until the step fails, and never for a stress test', () => {
  assert.ok(hasPassed(withSubject('reuse', {})))
  assert.not.ok(hasPassed(withSubject('reuse', {}, FAILED)))
  assert.not.ok(hasPassed(withSubject('shorten', {})))
  assert.not.ok(canShorten(withSubject('reuse', {})))
})

test('a reused result is flaky only if its own build also failed', () => {
  const failure = { ...FAILED, failed: 1 }
  assert.is(flakyFailures(withSubject('reuse', failure, {})).length, 1)
  assert.is(flakyFailures(withSubject('reuse', failure, { fingerprint: CURRENT })).length, 0)
})

test.run()
