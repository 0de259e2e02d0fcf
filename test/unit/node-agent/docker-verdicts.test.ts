import { setImmediate } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Engine } from '../../../node-agent/pods/engine.ts'
import { unlessDockerFails } from '../../../node-agent/pods/probes/exec.ts'
import type { Outcome } from '../../../node-agent/pods/probes/probe.ts'
import { createSandboxTester } from '../../../node-agent/pods/watchdog/test-sandbox.ts'

const test = suite('whether Docker or a pod is at fault')

/** Two minutes with a pod that does not start. Test sandboxes fail with `errors`, and then pass. */
async function simulate(errors: readonly string[], { othersStart = false } = {}) {
  let tests = 0
  let wasReported = false
  const runTest = async (): Promise<void> => {
    const error = errors[tests++]
    if (error) throw new Error(error)
  }
  const tester = createSandboxTester(runTest, () => {})
  for (let step = 0; step < 60; step++) {
    tester.observe({ suspects: ['bad'], lastStartMs: othersStart ? Math.floor(step / 6) : 0 })
    tester.advance(2_000)
    await setImmediate()
    wasReported ||= tester.problem() !== undefined
  }
  return { tests, wasReported, problem: tester.problem() }
}

test('a bad pod causes one test and no report', async () => {
  assert.equal(await simulate([]), { tests: 1, wasReported: false, problem: undefined })
})

test('three failed tests are reported until one passes', async () => {
  assert.not.ok((await simulate(Array(2).fill('no runc'))).wasReported)
  assert.equal(await simulate(Array(3).fill('no runc')), { tests: 4, wasReported: true, problem: undefined })
})

test('a full or slow machine is not reported', async () => {
  assert.not.ok((await simulate(Array(20).fill('no space left on device'))).wasReported)
  assert.not.ok((await simulate(Array(20).fill('timed out'), { othersStart: true })).wasReported)
})

test('an exec probe fails only if a healthy Docker leaves it unanswered twice', async () => {
  const engine = { docker: { version: async () => ({}) } } as unknown as Engine
  const timeout = {} as Outcome
  assert.is(await unlessDockerFails(engine, async () => timeout), timeout)
  const once = [timeout]
  assert.is(await unlessDockerFails(engine, async () => once.pop()), undefined)
})

test.run()
