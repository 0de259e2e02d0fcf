/** Which start of a schedule is due. Pure. */

import type { Schedule } from '../../../crds/core/cron-schedule.ts'
import type { CronJob } from '../../../crds/core/index.ts'

export interface Due {
  /** The latest start that has come and is not too late; those before it are missed. */
  readonly atMs?: number
  /** More than a person would want to catch up with. */
  readonly isFarBehind: boolean
}

const MANY = 100
/** From how far back to look for the latest start: an hour, a day, a month, years. */
const BACK_MS = [1, 24, 24 * 32, 24 * 366 * 5].map((hours) => hours * 3_600_000)

/** `lastMs`: the last start that was made. */
export function dueStart(
  { metadata, spec }: Readonly<CronJob>,
  schedule: Schedule,
  lastMs: number,
  nowMs: number,
): Due {
  const madeMs = Date.parse(metadata.creationTimestamp ?? '') || nowMs
  const { startingDeadlineSeconds: seconds } = spec
  const fromMs = Math.max(lastMs || madeMs, seconds === undefined ? 0 : nowMs - seconds * 1_000)
  if (schedule.everyMs !== undefined) return dueInterval(schedule.everyMs, lastMs || madeMs, fromMs, nowMs)
  const starts = startsBetween(schedule, fromMs, nowMs, MANY + 1)
  const isFarBehind = starts.length > MANY
  const atMs = isFarBehind ? latest(schedule, nowMs) : starts.at(-1)
  return { isFarBehind, ...(atMs !== undefined && { atMs }) }
}

function dueInterval(everyMs: number, baseMs: number, fromMs: number, nowMs: number): Due {
  const count = Math.floor((nowMs - baseMs) / everyMs)
  const atMs = baseMs + count * everyMs
  const isFarBehind = (nowMs - fromMs) / everyMs > MANY
  return count > 0 && atMs > fromMs ? { atMs, isFarBehind } : { isFarBehind: false }
}

function latest(schedule: Schedule, nowMs: number): number | undefined {
  for (const backMs of BACK_MS) {
    const found = startsBetween(schedule, nowMs - backMs, nowMs, Number.POSITIVE_INFINITY).at(-1)
    if (found !== undefined) return found
  }
  return undefined
}

function startsBetween(schedule: Schedule, afterMs: number, untilMs: number, max: number): number[] {
  const starts: number[] = []
  let next = schedule.next(afterMs)
  while (next !== undefined && next <= untilMs && starts.length < max) {
    starts.push(next)
    next = schedule.next(next)
  }
  return starts
}
