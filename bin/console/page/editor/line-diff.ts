/** Groups a line diff into hunks with context. */
import { type DiffLine, diffLines } from '../../../../lib/encoding/line-diff.ts'

const MAX_CELLS = 4_000_000
const AROUND = 3

export function diffParts(before: string, after: string): DiffLine[][] {
  return partsOf(diffLines(before, after, MAX_CELLS))
}

function partsOf(lines: readonly DiffLine[]): DiffLine[][] {
  const parts: DiffLine[][] = []
  let shown = -1
  for (const [at, { sign }] of lines.entries()) {
    if (sign === ' ') continue
    const from = Math.max(shown + 1, at - AROUND)
    const until = Math.min(lines.length, at + AROUND + 1)
    if (parts.length === 0 || from > shown + 1) parts.push([])
    parts.at(-1)?.push(...lines.slice(from, until))
    shown = Math.max(shown, until - 1)
  }
  return parts
}
