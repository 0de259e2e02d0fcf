/** Searches segments in time order. Memory use depends only on how many containers ran at the same time. */
import { limiter } from '../../lib/async/limiter.ts'
import type { LineMatcher } from '../../lib/domain/logs/pattern.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { paced } from '../pacing.ts'
import {
  DISORDER_MS,
  formatTime,
  type Line,
  type LogSource,
  type Period,
  RecordDecoder,
  type Segment,
  type SegmentContent,
  timeOf,
} from './segment.ts'

export interface Search {
  readonly period: Period
  readonly tail: number | undefined
  readonly selects: (source: LogSource) => boolean
  readonly matches: LineMatcher
  readonly onDamage: () => void
  readonly signal: AbortSignal
}

export interface Match extends Line {
  readonly source: LogSource
}

/** An open segment. `lines` are those that have been read but not merged, newest first. */
interface Cursor {
  readonly reader: AsyncGenerator<Match[]>
  lines: Match[]
}

/** After matching for this long, a search rests twice as long, so that a costly pattern does not starve the agent. */
const MAX_BUSY_MS = 20
const FIRST_TAIL_WINDOW_MS = 10_000
const TAIL_WINDOW_GROWTH = 8

/** Searches rest one after another, because otherwise each would fill the rests of the others. */
const serializeRests = limiter(1)

/** Yields the matching lines in batches. */
export async function* searchSegments(segments: readonly Segment[], search: Search): AsyncGenerator<Match[]> {
  if (search.tail === 0) return
  const { since, surplus } = await findStart(segments, search)
  let toSkip = surplus
  for await (const batch of merge(segments, { ...search, period: { ...search.period, since } })) {
    if (batch.length > toSkip) yield batch.slice(toSkip)
    toSkip = Math.max(0, toSkip - batch.length)
  }
}

/** Counts the matches in growing windows from the end of the period, until there are `tail` and a surplus. */
async function findStart(segments: readonly Segment[], search: Search): Promise<{ since: string; surplus: number }> {
  const { period, tail } = search
  if (tail === undefined) return { since: period.since, surplus: 0 }
  const newestMs = segments.reduce((newest, { lastMs }) => Math.max(newest, lastMs), 0)
  const endMs = Math.min(newestMs, Date.parse(period.until))
  let { until } = period
  let count = 0
  for (let windowMs = FIRST_TAIL_WINDOW_MS; ; windowMs *= TAIL_WINDOW_GROWTH) {
    const startMs = endMs - windowMs
    const isLast = startMs <= Date.parse(period.since)
    const window = { since: isLast ? period.since : formatTime(startMs), until }
    for (const segment of overlapping(segments, window))
      for await (const batch of scan(segment, { ...search, period: window })) count += batch.length
    if (isLast || count >= tail) return { since: window.since, surplus: Math.max(0, count - tail) }
    until = formatTime(startMs - 1, '999999')
  }
}

function overlapping(segments: readonly Segment[], { since, until }: Period): Segment[] {
  const [sinceMs, untilMs] = [Date.parse(since) - DISORDER_MS, Date.parse(until) + DISORDER_MS]
  return segments.filter(({ firstMs, lastMs }) => lastMs >= sinceMs && firstMs <= untilMs)
}

/** Opens each segment only when the merge reaches its first line. */
async function* merge(segments: readonly Segment[], search: Search): AsyncGenerator<Match[]> {
  const unopened = overlapping(segments, search.period).sort((a, b) => b.firstMs - a.firstMs)
  const cursors = new Set<Cursor>()
  const refill = async (cursor: Cursor): Promise<void> => {
    const next = await cursor.reader.next()
    if (next.done) cursors.delete(cursor)
    else cursor.lines = next.value.reverse()
  }
  try {
    while (unopened.length > 0 || cursors.size > 0) {
      const next = unopened.at(-1)
      const { batch, drained } = takeLines(cursors, next && formatTime(next.firstMs - DISORDER_MS))
      yield batch
      if (drained) await refill(drained)
      else if (next) {
        unopened.pop()
        const cursor: Cursor = { reader: scan(next, search), lines: [] }
        cursors.add(cursor)
        await refill(cursor)
      }
    }
  } finally {
    for (const { reader } of cursors) await reader.return(undefined)
  }
}

/** Takes lines in order, until a cursor is drained or the time `before` is reached. */
function takeLines(cursors: ReadonlySet<Cursor>, before: string | undefined): { batch: Match[]; drained?: Cursor } {
  const nextTime = ({ lines }: Cursor): string => lines.at(-1)?.time ?? ''
  const batch: Match[] = []
  for (;;) {
    let oldest: Cursor | undefined
    for (const cursor of cursors) if (oldest === undefined || nextTime(cursor) < nextTime(oldest)) oldest = cursor
    if (oldest === undefined || (before !== undefined && nextTime(oldest) >= before)) return { batch }
    const line = oldest.lines.pop()
    if (line === undefined) return { batch, drained: oldest }
    batch.push(line)
  }
}

/** Yields the matches of one segment in sorted batches. A segment that cannot be read ends early. */
async function* scan(segment: Segment, search: Search): AsyncGenerator<Match[]> {
  const { period, selects, onDamage, signal } = search
  const decoder = new RecordDecoder(onDamage)
  const end = formatTime(Date.parse(period.until) + DISORDER_MS)
  let content: SegmentContent | undefined
  try {
    signal.throwIfAborted()
    content = await segment.open(Date.parse(period.since) - DISORDER_MS)
    if (!selects(content)) return
    for await (const records of paced(content.batches)) {
      signal.throwIfAborted()
      yield await findMatches(decoder.decode(records, period), content, search)
      if ((timeOf(records.at(-1) ?? '') ?? '') > end) break
    }
    yield await findMatches(decoder.unterminated(), content, search)
  } catch {
    signal.throwIfAborted()
    onDamage()
  } finally {
    content?.close()
  }
}

async function findMatches(lines: readonly Line[], source: LogSource, { matches, signal }: Search): Promise<Match[]> {
  const startedMs = performance.now()
  const found = lines.filter(({ message }) => matches(message))
  const busyMs = performance.now() - startedMs
  if (busyMs > MAX_BUSY_MS) await serializeRests(() => sleep(systemClock, 2 * busyMs, signal))
  found.sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time))
  return found.map(({ time, message }) => ({ time, message, source }))
}
