/** Selects log lines by `--since`, `--until` and `--grep`. */
import type { LogQuery } from '../../../lib/domain/logs/api.ts'
import { compilePattern } from '../../../lib/domain/logs/pattern.ts'
import type { JournalLine } from './log-types.ts'
import { type PeriodFlags, parsePeriod } from './since.ts'

export interface FilterFlags extends PeriodFlags {
  readonly grep?: string | undefined
}

export interface LineFilter {
  /** The same filter, for a search on the server. */
  readonly query: Pick<LogQuery, 'since' | 'until' | 'grep'>
  readonly notBeforeUs: number
  readonly untilUs: number
  /** Applies `--until` and `--grep`. Each log applies `notBeforeUs` itself. */
  readonly matches: (line: JournalLine) => boolean
}

export function hasFilter({ since, until, grep }: FilterFlags): boolean {
  return (since ?? until ?? grep) !== undefined
}

/** Rejects on an invalid time or pattern. */
export async function parseLineFilter(flags: FilterFlags): Promise<LineFilter> {
  const { grep } = flags
  const { sinceMs, untilMs } = parsePeriod(flags, Date.now())
  const untilUs = (untilMs ?? Number.POSITIVE_INFINITY) * 1_000
  const matchesText = grep ? await compilePattern(grep) : () => true
  return {
    query: { since: formatTime(sinceMs), until: formatTime(untilMs), grep },
    notBeforeUs: Math.round((sinceMs ?? 0) * 1_000),
    untilUs,
    matches: ({ timestampUs, message }) => timestampUs < untilUs && matchesText(message),
  }
}

function formatTime(timeMs: number | undefined): string | undefined {
  return timeMs === undefined ? undefined : new Date(timeMs).toISOString()
}
