/** Records how long each test file took, so that a slow run can be compared with an earlier one. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Verdict } from './verdict.ts'

const DIRECTORY = 'test-times'
const HEADER = ['file', 'seconds', 'CPU seconds', 'passed', 'failed', 'skipped']

export function slowestFirst(verdicts: readonly Verdict[]): Verdict[] {
  return verdicts.toSorted((one, other) => other.durationMs - one.durationMs)
}

function toRow({ path, durationMs, cpuMs, passed, failed, skipped }: Verdict): (string | number)[] {
  return [path, (durationMs / 1_000).toFixed(2), (cpuMs / 1_000).toFixed(2), passed, failed, skipped]
}

/** Replaces the table of the named suite, and returns its path relative to the root. */
export function recordTimes(root: string, suite: string, verdicts: readonly Verdict[]): string {
  const rows = [HEADER, ...slowestFirst(verdicts).map(toRow)]
  const path = join(DIRECTORY, `${suite}.tsv`)
  mkdirSync(join(root, DIRECTORY), { recursive: true })
  writeFileSync(join(root, path), rows.map((row) => `${row.join('\t')}\n`).join(''))
  return path
}
