import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { flakyFailures, hasPassed, nextStep, pendingSteps, type StepState } from '../../release/plan.ts'
import type { StepResult } from '../../release/results.ts'
import type { Footprint } from '../../release/steps.ts'

const CURRENT = { key: 'current', inputs: {} }
const EARLIER = { ...CURRENT, key: 'earlier' }
const FAILED = { hasPassed: false }

/** Each run defaults to a pass on earlier content. */
function state(name: string, footprint: Footprint, ...runs: Partial<StepResult>[]): StepState {
  const counts = { passed: 1, failed: 0, skipped: 0 }
  const pass = { runId: '', fingerprint: EARLIER, hasPassed: true, durationMs: 1, ...counts }
  return {
    step: { tier: 'release', suite: 'faults', name, entryPoint: name, command: [], footprint, estimateMs: 50 },
    fingerprint: CURRENT,
    history: runs.map((run) => ({ ...pass, ...run })),
  }
}

function estimated(name: string, estimateMs: number): StepState {
  const plain = state(name, 'fleet')
  return { ...plain, step: { ...plain.step, estimateMs } }
}

const test = suite('the plan of a release run')

test('recent failures run first, then long steps, and a pass on the same content is not repeated', () => {
  const pending = pendingSteps([
    state('alone', 'host'),
    estimated('short', 10),
    estimated('long', 90),
    state('failed', 'fleet', {}, FAILED),
    state('reverted', 'fleet', { fingerprint: CURRENT }, FAILED),
  ])
  assert.equal(
    pending.map(({ step }) => step.name),
    ['failed', 'long', 'short', 'alone'],
  )
})

const light = state('light', 'processes')
const fleet = state('fleet', 'fleet')
const vm = state('vm', 'vm')
const alone = state('alone', 'host')

test('one VM step runs beside the others, and nothing beside a step that needs the host', () => {
  assert.is(nextStep([light, vm], [], 2), light)
  assert.is(nextStep([light, vm], [light.step], 2), vm)
  assert.is(nextStep([vm, fleet], [vm.step], 2), fleet)
  assert.is(nextStep([vm, alone], [vm.step], 2), undefined)
  assert.is(nextStep([alone, light], [light.step], 2), undefined)
  assert.is(nextStep([light], [alone.step], 2), undefined)
})

test('no more fleets and VMs run than the host has cores', () => {
  assert.is(nextStep([fleet, light], [fleet.step, vm.step], 2), light)
  assert.is(nextStep([fleet, light], [fleet.step, vm.step], 3), fleet)
})

test('a pass on another build does not count', () => {
  assert.not.ok(hasPassed(state('step', 'fleet', {})))
})

test('a step is flaky only if it failed on the content on which it passed', () => {
  const failure = { ...FAILED, failed: 1 }
  const current = { fingerprint: CURRENT }
  assert.is(flakyFailures(state('step', 'fleet', { ...failure, ...current }, current)).length, 1)
  assert.is(flakyFailures(state('step', 'fleet', failure, current)).length, 0)
})

test.run()
