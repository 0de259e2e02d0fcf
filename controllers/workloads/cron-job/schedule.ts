/** Finds the scheduled time that is due. Pure. */

import type { Schedule } from '../../../crds/kubernetes/cron-schedule.ts'
import type { CronJob } from '../../../crds/kubernetes/index.ts'

export interface Due {
  /** The latest scheduled time within the starting deadline. Earlier ones are skipped. */
  readonly atMs?: number
  /** More than MAX_MISSED runs were missed. */
  readonly isFarBehind: boolean
}

const MAX_MISSED = 100
/** Windows in which to search for the latest scheduled time: an hour, a day, a month, five years. */
const LOOKBACK_MS = [1, 24, 24 * 32, 24 * 366 * 5].map((hours) => hours * 3_600_000)

/** `lastMs` is the last scheduled time that has a Job, or 0. */
export function dueStart(
  { metadata, spec }: Readonly<CronJob>,
  schedule: Schedule,
  lastMs: number,
  nowMs: number,
): Due {
  const createdMs = Date.parse(metadata.creationTimestamp ?? '') || nowMs
  const { startingDeadlineSeconds: seconds } = spec
  const fromMs = Math.max(lastMs || createdMs, seconds === undefined ? 0 : nowMs - seconds * 1_000)
  if (schedule.everyMs !== undefined) return dueInterval(schedule.everyMs, lastMs || createdMs, fromMs, nowMs)
  const starts = startsBetween(schedule, fromMs, nowMs, MAX_MISSED + 1)
  const isFarBehind = starts.length > MAX_MISSED
  const atMs = isFarBehind ? latest(schedule, nowMs) : starts.at(-1)
  return { isFarBehind, ...(atMs !== undefined && { atMs }) }
}

function dueInterval(everyMs: number, baseMs: number, fromMs: number, nowMs: number): Due {
  const count = Math.floor((nowMs - baseMs) / everyMs)
  const atMs = baseMs + count * everyMs
  const isFarBehind = (nowMs - fromMs) / everyMs > MAX_MISSED
  return count > 0 && atMs > fromMs ? { atMs, isFarBehind } : { isFarBehind: false }
}

function latest(schedule: Schedule, nowMs: number): number | undefined {
  for (const backMs of LOOKBACK_MS) {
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
