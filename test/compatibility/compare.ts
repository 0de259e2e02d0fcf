/** Compares the result of a test file with its listed differences. Pure. */
import type { Totals } from '../runner/report.ts'
import type { Difference } from './differences.ts'
import type { FailedTest, FileResult } from './results.ts'

/** A listed difference that occurs counts as passed. */
export interface Comparison extends Totals {
  readonly confirmed: readonly Difference[]
  readonly problems: readonly string[]
}

export function compareFile(result: FileResult | undefined, listed: readonly Difference[]): Comparison {
  if (result === undefined) return { passed: 0, failed: 1, skipped: 0, confirmed: [], problems: ['it did not run'] }
  const { failedTests, skipped } = result
  const confirmed = listed.filter((difference) => failedTests.some((test) => explains(difference, test)))
  const unlisted = failedTests.filter((test) => !listed.some((difference) => explains(difference, test)))
  const obsolete = listed.filter((difference) => !confirmed.includes(difference))
  const problems = [
    ...result.problems,
    ...unlisted.map(({ name }) => `"${name}" fails; restore the behavior, or list it in differences.ts`),
    ...obsolete.map(({ test }) => `"${test}" no longer fails as listed; remove it from differences.ts`),
  ]
  const hasUnnamedFailures = result.failed > failedTests.length && result.problems.length === 0
  if (hasUnnamedFailures) problems.push('it failed outside a test, as in a hook; see its output above')
  const passed = result.passed + failedTests.length - unlisted.length
  return { passed, failed: problems.length, skipped, confirmed, problems }
}

function explains({ test, failure }: Difference, { name, output }: FailedTest): boolean {
  return name === test && output.includes(failure)
}
