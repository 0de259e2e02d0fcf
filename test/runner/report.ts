import { styleText } from 'node:util'
import { GROUPS, type Group } from './groups.ts'
import type { GroupResult } from './run-group.ts'
import { slowestFirst } from './times.ts'
import type { Verdict } from './verdict.ts'

export interface Report {
  begin(group: Group, files: number): void
  file(verdict: Verdict): void
  end(result: GroupResult): void
  /** Lists the slowest files, and names the table that has the times of all. */
  slowest(verdicts: readonly Verdict[], tablePath: string): void
  /** Lists the omitted files, the skips and the failures, then prints the counts as the last line. */
  close(results: readonly GroupResult[], omissions: readonly string[]): void
}

export interface Totals {
  readonly passed: number
  readonly failed: number
  readonly skipped: number
}

const SHOWN_CHARACTERS = 20_000
const SLOWEST_FILES = 10
/** A run of more unit files than this prints a count at this interval, instead of a line for each file that passes. */
const FILES_PER_COUNT = 100

const seconds = (ms: number) => `${(ms / 1000).toFixed(2)} s`

/** Wall time and CPU time. */
function timesOf({ durationMs, cpuMs }: Pick<Verdict, 'durationMs' | 'cpuMs'>): string {
  return `${seconds(durationMs)}, CPU ${seconds(cpuMs)}`
}

export function sumTotals(parts: readonly Totals[]): Totals {
  const totals = { passed: 0, failed: 0, skipped: 0 }
  for (const part of parts) {
    totals.passed += part.passed
    totals.failed += part.failed
    totals.skipped += part.skipped
  }
  return totals
}

/** The closing line that other tools read: `N passed, N failed`, and `, N skipped` only where there are any. */
export function closingLine({ passed, failed, skipped }: Totals): string {
  return `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`
}

/** Returns the counts in the last line of a suite's output, or undefined if that is no closing line. */
export function parseClosingLine(output: string): Totals | undefined {
  const lastLine = output.trimEnd().split('\n').at(-1) ?? ''
  const match = /^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?$/.exec(lastLine)
  if (match === null) return undefined
  return { passed: Number(match[1]), failed: Number(match[2]), skipped: Number(match[3] ?? 0) }
}

function countsOf({ passed, failed, skipped }: Verdict): string {
  const parts = [`${passed} passed`]
  if (failed > 0) parts.push(`${failed} failed`)
  if (skipped > 0) parts.push(`${skipped} skipped`)
  return parts.join(', ')
}

/** Indents the output so that a file's summary is not mistaken for the run's. Keeps only the tail of long output. */
function indented(output: string): string {
  const hidden = Math.max(0, output.length - SHOWN_CHARACTERS)
  const head = hidden > 0 ? [`(${hidden} characters omitted)`] : []
  return [...head, ...output.slice(hidden).trimEnd().split('\n')].map((line) => `      ${line}`).join('\n')
}

/** Creates the human-readable report. */
export function createReport(print: (line: string) => void, useColor: boolean): Report {
  const paint = (style: Parameters<typeof styleText>[0], text: string) => (useColor ? styleText(style, text) : text)

  let isBrief = false
  let passedFiles = 0

  function begin(group: Group, files: number): void {
    isBrief = group === GROUPS.unit && files > FILES_PER_COUNT
    print(`${paint('bold', group.name)} (${files} files)`)
  }

  function file(verdict: Verdict): void {
    if (isBrief && verdict.failed + verdict.skipped === 0) countPassedFile()
    else printVerdict(verdict)
  }

  function countPassedFile(): void {
    passedFiles++
    if (passedFiles % FILES_PER_COUNT === 0) print(`  ${paint('green', 'ok  ')} ${passedFiles} files`)
  }

  function printVerdict(verdict: Verdict): void {
    const bad = verdict.failed > 0
    const mark = bad
      ? paint('red', 'FAIL')
      : paint(verdict.passed > 0 ? 'green' : 'yellow', verdict.passed > 0 ? 'ok  ' : 'skip')
    const times = verdict.durationMs > 0 ? `  ${paint('dim', timesOf(verdict))}` : ''
    print(`  ${mark} ${verdict.path}  ${countsOf(verdict)}${times}`)
    for (const problem of verdict.problems) print(paint('red', `    ! ${problem}`))
    if (bad && verdict.output.trim() !== '') print(indented(verdict.output))
  }

  function end({ group, durationMs, verdicts }: GroupResult): void {
    const cpuMs = verdicts.reduce((sum, verdict) => sum + verdict.cpuMs, 0)
    print(paint('dim', `  ${group.name}: ${timesOf({ durationMs, cpuMs })}`))
  }

  function slowest(verdicts: readonly Verdict[], tablePath: string): void {
    print(`\n${paint('bold', 'slowest files')} (all are in ${tablePath})`)
    for (const verdict of slowestFirst(verdicts).slice(0, SLOWEST_FILES))
      print(`  ${verdict.path}  ${timesOf(verdict)}`)
  }

  function close(results: readonly GroupResult[], omissions: readonly string[]): void {
    if (omissions.length > 0) print(`\n${paint('bold', 'not run')}`)
    for (const omission of omissions) print(`  ${omission}`)
    const verdicts = results.flatMap((result) => result.verdicts)
    const skips = verdicts.filter(({ skipped }) => skipped > 0)
    if (skips.length > 0) print(`\n${paint('yellow', 'skipped')}`)
    for (const { path, skipped, skipReasons } of skips) print(`  ${path}: ${skipped} tests: ${skipReasons.join('; ')}`)
    const failures = verdicts.filter(({ failed }) => failed > 0)
    if (failures.length > 0) print(`\n${paint('red', 'failed')}`)
    for (const { path } of failures) print(`  ${path}`)
    print(`\n${closingLine(sumTotals(verdicts))}`)
  }

  return { begin, file, end, slowest, close }
}
