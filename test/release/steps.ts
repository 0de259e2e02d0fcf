/** The steps of `npm run test:release`, and what counts as passing one. */
import { findTestFiles, GROUPS, type GroupName } from '../runner/groups.ts'
import type { Totals } from '../runner/report.ts'

export const SUITES = ['extended', 'faults', 'vm', 'soak', 'conformance'] as const
export type Suite = (typeof SUITES)[number]

export interface Step {
  readonly suite: Suite
  /** Unique; the path of a test file, or the name of the suite. */
  readonly name: string
  /** A script relative to this repository, and its arguments. */
  readonly command: readonly string[]
}

export interface StepResult extends Totals {
  readonly hasPassed: boolean
}

export function listSteps(root: string): Step[] {
  const filesOf = (suite: Suite, group: GroupName): Step[] =>
    findTestFiles(root, GROUPS[group])
      .filter(({ isExtended }) => suite !== 'extended' || isExtended)
      .map(({ path }) => ({ suite, name: path, command: ['test/run.ts', group, path] }))
  return [
    ...filesOf('extended', 'integration'),
    ...filesOf('extended', 'lab'),
    ...filesOf('faults', 'faults'),
    ...filesOf('vm', 'vm'),
    { suite: 'soak', name: 'soak', command: ['test/soak/main.ts', '--seed', '1', '--minutes', '20'] },
    { suite: 'conformance', name: 'conformance', command: ['test/conformance/main.ts'] },
  ]
}

/** A step passes only if it exits with 0 and its last line counts passed tests, and none that failed or were skipped. */
export function judgeStep(code: number | null, output: string): StepResult {
  const lastLine = output.trimEnd().split('\n').at(-1) ?? ''
  const [, ...counts] = /^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?$/.exec(lastLine) ?? []
  const [passed = 0, failed = 0, skipped = 0] = counts.map((count) => Number(count ?? 0))
  const hasPassed = code === 0 && passed > 0 && failed + skipped === 0
  return { passed, failed: hasPassed || skipped > 0 ? failed : Math.max(1, failed), skipped, hasPassed }
}
