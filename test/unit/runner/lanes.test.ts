import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runInLanes } from '../../runner/lanes.ts'

const JOBS = Array.from({ length: 12 }, (_, at) => at + 1)

/** Runs the jobs with a fixed idle CPU fraction, and returns their start order and peak concurrency. */
async function runWith(idleShare: number, spareLanes: number) {
  const started: number[] = []
  let [running, most] = [0, 0]
  const job = async (one: number) => {
    started.push(one)
    most = Math.max(most, ++running)
    for (let turns = 0; turns < 20; turns++) await turn()
    running--
  }
  await runInLanes({ lanes: 2, spareLanes }, JOBS, job, () => turn(idleShare))
  return { started, most, running }
}

const test = suite('lanes of test files')

test('the runner starts at most one job per lane while the CPUs are busy', async () => {
  assert.equal(await runWith(0.1, 2), { started: JOBS, most: 2, running: 0 })
})

test('the runner also uses the spare lanes while the CPUs are idle, but no more', async () => {
  assert.equal(await runWith(0.9, 2), { started: JOBS, most: 4, running: 0 })
  assert.equal(await runWith(0.9, 0), { started: JOBS, most: 2, running: 0 })
})

test('an empty job list completes immediately', async () => {
  await runInLanes({ lanes: 2, spareLanes: 2 }, [], async () => assert.unreachable())
})

test.run()
