// deadline: 180 s
/** The fixed runs of the simulation (test/simulation/README.md). They share one worker, which takes seconds to build. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RANDOM_SCENARIO, type RunRequest, type RunResult, type ScenarioInfo } from '../../simulation/protocol.ts'
import { describeFailure, listCrashRuns } from '../../simulation/runs.ts'
import { openSimulator, type Simulator } from '../../simulation/simulator.ts'
import { sampleInputs } from '../../support/inputs/input-counts.ts'
import { seeded } from '../../support/inputs/random.ts'

const test = suite('simulation')
const SEED = 1
let simulator: Simulator

test.before(async () => {
  simulator = await openSimulator()
})
test.after(async () => simulator?.[Symbol.asyncDispose]())

function listGroup(group: string): ScenarioInfo[] {
  const scenarios = simulator.scenarios.filter(({ name }) => name.startsWith(`${group}/`))
  assert.ok(scenarios.length > 0, `the group "${group}" has no scenarios`)
  return sampleInputs(scenarios)
}

async function check(request: RunRequest, expected?: readonly RegExp[]): Promise<RunResult> {
  const result = await simulator.run(request)
  const failure = describeFailure(request, result, expected)
  if (failure) throw new Error(failure)
  return result
}

async function checkGroup(group: string): Promise<void> {
  for (const { name, expected } of listGroup(group)) await check({ scenario: name, seed: SEED }, expected)
}

test('random operations keep the invariants, and their seed reproduces the trace', async () => {
  const request = { scenario: RANDOM_SCENARIO, seed: SEED }
  const first = await check(request)
  const second = await check(request)
  assert.ok(
    first.trace.some((line) => line.includes(' crash: ')),
    'the run has a crash',
  )
  for (const [index, line] of first.trace.entries()) assert.is(second.trace[index], line)
  assert.is(second.trace.length, first.trace.length)
})

test('each invariant fails without the protection that it checks', () => checkGroup('control'))

test('no request starts a workload empty or deletes its last copy unasked', () => checkGroup('copies'))

test('an exclusive Unit runs once after a restore of the server', () => checkGroup('exclusive'))

test('deleted data stays for seven days, and while it is reported', () => checkGroup('deletions'))

test('the disks outrank a restored server', () => checkGroup('restored-server'))

test('each long operation survives a crash that is drawn from its sweep', async () => {
  const random = seeded(SEED)
  for (const scenario of listGroup('sweep')) {
    const undisturbed = await check({ scenario: scenario.name, seed: SEED })
    const crashRuns = listCrashRuns(scenario, SEED, undisturbed)
    await check(random.pick(crashRuns))
  }
})

test.run()
