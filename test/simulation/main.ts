/** `npm run test:simulation`: plays scenarios with a range of seeds. README.md describes them. */
import { type Options, parseOptions } from './options.ts'
import type { RunRequest, RunResult, ScenarioInfo } from './protocol.ts'
import { describeFailure, listCrashRuns } from './runs.ts'
import { openSimulator, type Simulator } from './simulator.ts'

function* listSeeds({ seed, seeds, minutes }: Options): Generator<number> {
  const count = seeds ?? (minutes === undefined ? 1 : Number.POSITIVE_INFINITY)
  const endMs = performance.now() + (minutes ?? Number.POSITIVE_INFINITY) * 60_000
  for (let offset = 0; offset < count && performance.now() < endMs; offset++) yield seed + offset
}

/** Returns the exit code. */
async function runScenarios(
  simulator: Simulator,
  scenarios: readonly ScenarioInfo[],
  options: Options,
): Promise<number> {
  const counts = { passed: 0, failed: 0 }
  async function check(request: RunRequest, { expected }: ScenarioInfo): Promise<RunResult> {
    const result = await simulator.run(request)
    if (options.trace) console.log(result.trace.join('\n'))
    const failure = describeFailure(request, result, expected)
    if (failure) console.log(`FAIL ${failure}`)
    counts[failure ? 'failed' : 'passed'] += 1
    return result
  }

  for (const seed of listSeeds(options)) {
    for (const scenario of scenarios) {
      const result = await check({ scenario: scenario.name, seed, crash: options.crash }, scenario)
      if (!options.sweep || !scenario.victims || result.violations.length > 0) continue
      const crashRuns = listCrashRuns(scenario, seed, result)
      const chosen = crashRuns.filter((_, index) => index % options.stride === 0)
      console.log(`${scenario.name}: ${chosen.length} of ${crashRuns.length} crashes`)
      for (const request of chosen) await check(request, scenario)
    }
  }
  const { user, system } = process.cpuUsage()
  console.log(`${((user + system) / 1e6).toFixed(1)} s of CPU time`)
  console.log(`${counts.passed} passed, ${counts.failed} failed`)
  return counts.failed === 0 ? 0 : 1
}

async function main(options: Options): Promise<number> {
  await using simulator = await openSimulator()
  if (options.list) {
    for (const { name } of simulator.scenarios) console.log(name)
    return 0
  }
  const isSelected = ({ name }: ScenarioInfo): boolean =>
    options.scenario === 'all' || `${name}/`.startsWith(`${options.scenario}/`)
  const scenarios = simulator.scenarios.filter(isSelected)
  if (scenarios.length === 0) {
    console.error(`error: there is no scenario "${options.scenario}"; --list prints their names`)
    return 2
  }
  if ((options.sweep || options.crash) && !scenarios.some(({ victims }) => victims)) {
    console.error('error: --sweep and --crash need a scenario of the group "sweep"; add --scenario sweep')
    return 2
  }
  return await runScenarios(simulator, scenarios, options)
}

process.exitCode = await main(parseOptions())
