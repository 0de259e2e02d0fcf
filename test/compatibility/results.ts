/** Parses the report of a release's runner. Pure. */
import type { Totals } from '../runner/report.ts'

export interface FailedTest {
  readonly name: string
  output: string
}

export interface FileResult extends Totals {
  readonly failedTests: FailedTest[]
  /** Failures of the file as a whole, such as a timeout or a leaked process. */
  readonly problems: string[]
}

const FILE_LINE = /^ {2}(?:ok {2}|skip|FAIL) (\S+) {2}(\d+) passed(?:, (\d+) failed)?(?:, (\d+) skipped)?/
const PROBLEM_PREFIX = '    ! '
/** uvu prints the name of the suite, and then that of the test. */
const FAILED_TEST_LINE = /^ {9}FAIL (?: .{0,200}? )? "(.{1,500})"$/

/** Returns the results by path. */
export function parseResults(report: string): Map<string, FileResult> {
  const results = new Map<string, FileResult>()
  let current: FileResult | undefined
  for (const line of report.split('\n')) {
    const [, path, passed, failed = 0, skipped = 0] = FILE_LINE.exec(line) ?? []
    if (path !== undefined) {
      const totals: Totals = { passed: Number(passed), failed: Number(failed), skipped: Number(skipped) }
      current = { ...totals, failedTests: [], problems: [] }
      results.set(path, current)
    } else if (current !== undefined) addDetail(current, line)
  }
  return results
}

function addDetail({ failedTests, problems }: FileResult, line: string): void {
  const name = FAILED_TEST_LINE.exec(line)?.[1]
  const latest = failedTests.at(-1)
  if (name !== undefined) failedTests.push({ name, output: '' })
  else if (line.startsWith(PROBLEM_PREFIX)) problems.push(line.slice(PROBLEM_PREFIX.length))
  else if (latest !== undefined) latest.output += `${line}\n`
}
