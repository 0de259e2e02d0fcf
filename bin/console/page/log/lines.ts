/** The page's buffer of merged log lines: ordering, size limits, search and layout. */

import { sortBatchesByTime } from '../../../../lib/domain/agent-api/journal-entry.ts'
import { binarySearch } from '../../../../lib/util/binary-search.ts'
import { MAX_SHOWN, widthsOf } from './text.ts'

/** `start` marks a start of the workload. `manager` is a message from systemd, not from the unit. */
export type LineKind = 'said' | 'error' | 'warning' | 'manager' | 'start'

export interface LogLine {
  readonly timestampUs: number
  /** Position from which to resume after this line. */
  readonly cursor: string
  readonly machine: string
  /** The unit, container or program that logged the line. */
  readonly name: string
  readonly message: string
  readonly kind: LineKind
  /** Width in columns of each displayed line of the message, plus an entry for the "more" button if it is truncated. */
  readonly widths: readonly number[]
}

export function lineOf(line: Omit<LogLine, 'widths'>): LogLine {
  const widths = widthsOf(line.message.slice(0, MAX_SHOWN))
  return { ...line, widths: line.message.length > MAX_SHOWN ? [...widths, 0] : widths }
}

/** Merges batches by timestamp, also before existing lines, because machines deliver with different delays. */
export function mergeLines(kept: readonly LogLine[], batches: readonly (readonly LogLine[])[]): readonly LogLine[] {
  const fresh = sortBatchesByTime(batches)
  const firstUs = fresh[0]?.timestampUs
  if (firstUs === undefined) return kept
  let from = kept.length
  while (from > 0 && (kept[from - 1] as LogLine).timestampUs > firstUs) from--
  if (from === kept.length) return [...kept, ...fresh]
  return [...kept.slice(0, from), ...sortBatchesByTime([kept.slice(from), fresh])]
}

export const MAX_LINES = 20_000
/** A single line can be 1 MB. */
const MAX_CHARACTERS = 32_000_000

/** The number of oldest lines that exceed the limits. */
export function excessLineCount(lines: readonly LogLine[]): number {
  let characters = 0
  for (let at = lines.length - 1; at >= 0; at--) {
    characters += (lines[at] as LogLine).message.length
    if (characters > MAX_CHARACTERS || lines.length - at > MAX_LINES) return at + 1
  }
  return 0
}

export function filterLines(lines: readonly LogLine[], finder: RegExp | undefined): readonly LogLine[] {
  if (finder === undefined) return lines
  return lines.filter(({ message, name, machine }) => finder.test(message) || finder.test(name) || finder.test(machine))
}

/** The first text row of each line, followed by the total row count. */
export function rowsOf(lines: readonly LogLine[], columns: number, headRows = 0): Uint32Array {
  const begins = new Uint32Array(lines.length + 1)
  for (const [at, { widths }] of lines.entries()) {
    let rows = headRows
    for (const width of widths) rows += Math.max(1, Math.ceil(width / columns))
    begins[at + 1] = (begins[at] as number) + rows
  }
  return begins
}

/** The index of the line at `row`, clamped to the last line. */
export function lineAt(begins: Uint32Array, row: number): number {
  return binarySearch(begins.length - 2, (at) => (begins[at + 1] as number) <= row)
}
