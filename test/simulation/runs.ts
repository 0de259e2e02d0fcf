/** Lists the runs of a sweep, and judges the result of a run. */
import { RANDOM_SCENARIO, type RunRequest, type RunResult, type ScenarioInfo } from './protocol.ts'

/**
 * One run for each victim and write of the undisturbed run, which all of them repeat up to their crash. Only its own
 * machine sees a write to a disk, so no other process is killed after one.
 */
export function listCrashRuns({ name, victims = [] }: ScenarioInfo, seed: number, { writes }: RunResult): RunRequest[] {
  return victims.flatMap((victim) =>
    writes.flatMap((place, index) => {
      const isVisible = place === 'store' || victim.endsWith(`-${place}`)
      return isVisible ? [{ scenario: name, seed, crash: { victim, afterWrite: index + 1 } }] : []
    }),
  )
}

/** Explains why the run has failed and how to repeat it. Undefined if it has passed. */
export function describeFailure(
  request: RunRequest,
  { violations }: RunResult,
  expected: readonly RegExp[] = [],
): string | undefined {
  const found = violations.map(({ invariant, message }) => `${invariant}: ${message}`)
  const unexpected = found.filter((text) => !expected.some((pattern) => pattern.test(text)))
  const absent = expected.filter((pattern) => !found.some((text) => pattern.test(text)))
  const problems = [...unexpected, ...absent.map((pattern) => `the expected violation ${pattern} did not occur`)]
  if (problems.length === 0) return undefined
  return [`npm run test:simulation -- ${formatFlags(request)} --trace`, ...problems].join('\n  ')
}

function formatFlags({ scenario, seed, crash }: RunRequest): string {
  const flags = [`--seed ${seed}`]
  if (scenario !== RANDOM_SCENARIO) flags.push(`--scenario ${scenario}`)
  if (crash) flags.push(`--crash ${crash.victim}@${crash.afterWrite}`)
  return flags.join(' ')
}
