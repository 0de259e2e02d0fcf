/** The times during which a timeline entry's problem was observed. Pure; runs in browsers too. */
import type { Pause, TimelineEntry } from './api.ts'

export type Interval = readonly [startMs: number, endMs: number]
type Times = Pick<TimelineEntry, 'start' | 'end' | 'pauses'>

/** The entry's time without its pauses, and never empty. A problem that still lasts ends at `nowMs`. */
export function observedIntervals(entry: Times, nowMs: number): Interval[] {
  const [startMs, endMs] = toInterval(entry, nowMs)
  const pauses = (entry.pauses ?? []).map((pause) => toInterval(pause, nowMs))
  const observed = subtract([startMs, endMs], pauses)
  return observed.length > 0 ? observed : [[startMs, startMs]]
}

export function observedMs(entry: Times, nowMs: number): number {
  return observedIntervals(entry, nowMs).reduce((sum, [startMs, endMs]) => sum + endMs - startMs, 0)
}

/** The times within `whole` during which none of its parts was observed. Undefined if there are none. */
export function findPauses(whole: Times, parts: readonly Times[]): Pause[] | undefined {
  const observed = parts.flatMap((part) => observedIntervals(part, Number.POSITIVE_INFINITY))
  const pauses = subtract(toInterval(whole, Number.POSITIVE_INFINITY), observed)
    .filter(([, endMs]) => Number.isFinite(endMs))
    .map(([startMs, endMs]) => ({ start: new Date(startMs).toISOString(), end: new Date(endMs).toISOString() }))
  return pauses.length > 0 ? pauses : undefined
}

function toInterval({ start, end }: Times, nowMs: number): Interval {
  return [Date.parse(start), end === undefined ? nowMs : Date.parse(end)]
}

function subtract([startMs, endMs]: Interval, holes: readonly Interval[]): Interval[] {
  const rest: Interval[] = []
  let nextMs = startMs
  for (const [fromMs, toMs] of holes.toSorted(([one], [other]) => one - other)) {
    rest.push([nextMs, Math.min(fromMs, endMs)])
    nextMs = Math.max(nextMs, toMs)
  }
  rest.push([nextMs, endMs])
  return rest.filter(([fromMs, toMs]) => fromMs < toMs)
}
