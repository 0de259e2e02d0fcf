import { setImmediate as nextTurn } from 'node:timers/promises'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { emptyObservedPod } from '../../../../node-agent/pods/observed-pod.ts'
import type { Step } from '../../../../node-agent/pods/plan.ts'
import { type StepDependencies, startSteps, stepTargetOf } from '../../../../node-agent/pods/steps.ts'
import { createPodWorkerState } from '../../../../node-agent/pods/worker-state.ts'
import { until } from '../../../support/until.ts'

const test = suite('pods: failed steps')

/** `round` starts a step as the reconciler does. Every step fails. */
function failingSteps() {
  const stopping = new AbortController()
  const counts = { attempts: 0, done: 0 }
  const fail = async () => {
    counts.attempts++
    throw new Error('refused')
  }
  const [engine, log, observation] = [{ stop: fail }, pino({ level: 'silent' }), { number: 0 }]
  const tools = { engine, forget: fail, log, observation, signal: stopping.signal } as unknown as StepDependencies
  const memory = createPodWorkerState()
  const round = async (step: Step) => {
    observation.number++
    startSteps([step], stepTargetOf(undefined, emptyObservedPod('u')), memory, tools, () => counts.done++)
    await nextTurn()
  }
  return { counts, round, [Symbol.dispose]: () => stopping.abort() }
}

test('a failed step is retried after a delay, not by the next sync', async () => {
  using steps = failingSteps()
  await steps.round({ do: 'forget' })
  await steps.round({ do: 'forget' })
  assert.equal(steps.counts, { attempts: 1, done: 0 })
  await until(() => steps.counts.done === 1, { what: 'the retry to be due' })
  await steps.round({ do: 'forget' })
  assert.is(steps.counts.attempts, 2)
})

test('a stop with a shorter grace period does not wait for the retry delay', async () => {
  using steps = failingSteps()
  for (const graceSeconds of [30, 30, 0])
    await steps.round({ do: 'stop', id: 'id', name: 'c', graceSeconds, message: undefined })
  assert.is(steps.counts.attempts, 2)
})

test.run()
