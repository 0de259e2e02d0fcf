/**
 * Parses CronJob schedules as Kubernetes does: five cron fields, or a descriptor such as `@daily`. Schedules match
 * wall-clock time in their zone, so a time that daylight saving skips never fires and a repeated one fires twice. Pure.
 */
import { type WallClock, wallClock } from '../kind/time-zone.ts'

export interface Schedule {
  /** The first start after `afterMs`, or undefined if there is none within five years, as for February 30. */
  next(afterMs: number): number | undefined
  /** The fixed interval of a schedule such as `@every 90s`. */
  readonly everyMs?: number
}

const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec']
const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat']
const WORDS = new Map([
  ['@yearly', '0 0 1 1 *'],
  ['@annually', '0 0 1 1 *'],
  ['@monthly', '0 0 1 * *'],
  ['@weekly', '0 0 * * 0'],
  ['@daily', '0 0 * * *'],
  ['@midnight', '0 0 * * *'],
  ['@hourly', '0 * * * *'],
])
const UNITS_MS = new Map([
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
  ['ms', 1],
  ['us', 0.001],
  ['µs', 0.001],
  ['ns', 0.000_001],
])

interface Field {
  readonly name: string
  readonly min: number
  readonly max: number
  /** Names for the values, starting at `min`. */
  readonly words?: readonly string[]
}

const FIELDS: readonly Field[] = [
  { name: 'minute', min: 0, max: 59 },
  { name: 'hour', min: 0, max: 23 },
  { name: 'day of month', min: 1, max: 31 },
  { name: 'month', min: 1, max: 12, words: MONTHS },
  { name: 'day of week', min: 0, max: 6, words: DAYS },
]

export interface ScheduleOptions {
  /** A time that daylight saving skips fires when the clock jumps over it, as in Vixie cron. */
  readonly runsSkippedTimes?: boolean
}

/** Returns the schedule or an error message. */
export function parseSchedule(text: string, timeZone = 'UTC', options: ScheduleOptions = {}): Schedule | string {
  if (/(^|\s)(CRON_)?TZ=/.test(text)) return 'cannot use TZ or CRON_TZ in schedule, use timeZone field instead'
  const everyMs = parseEvery(text)
  if (everyMs !== undefined) return { everyMs, next: (afterMs) => afterMs + everyMs }
  if (text.startsWith('@') && !WORDS.has(text)) return `unrecognized descriptor: ${text}`
  const parts = (WORDS.get(text) ?? text).trim().split(/\s+/)
  if (parts.length !== FIELDS.length)
    return `expected exactly ${FIELDS.length} fields, found ${parts.length}: [${parts.join(' ')}]`
  const fields = FIELDS.map((field, index) => valuesOf(parts[index] ?? '', field))
  const at = fields.indexOf(undefined)
  if (at >= 0) return `${JSON.stringify(parts[at])} is not a valid ${FIELDS[at]?.name}`
  const [minutes, hours, daysOfMonth, months, daysOfWeek] = fields as Values[]
  const wanted = { minutes, hours, daysOfMonth, months, daysOfWeek } as Wanted
  const toWallMs = wallClock(timeZone)
  return { next: (afterMs) => nextOf(wanted, toWallMs, afterMs, options) }
}

/** Whole seconds, at least one. */
function parseEvery(text: string): number | undefined {
  if (!/^@every (\d+(\.\d+)?(h|m|s|ms|us|µs|ns))+$/.test(text)) return undefined
  const parts = [...text.slice('@every '.length).matchAll(/([\d.]+)([a-zµ]+)/gy)]
  const sumMs = parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNITS_MS.get(unit) ?? 0), 0)
  return Math.max(1_000, Math.floor(sumMs / 1_000) * 1_000)
}

interface Values {
  readonly set: ReadonlySet<number>
  /** The field is unrestricted, so the other day field decides. */
  readonly isAny: boolean
}

/** Parses a comma-separated list of `5`, `1-5` or `*`, each with an optional step, as in `1-30/2`. */
function valuesOf(text: string, field: Field): Values | undefined {
  const set = new Set<number>()
  let isAny = false
  for (const part of text.split(',')) {
    const [, range = '', stepText = '1'] = /^([^/]+)(?:\/(\d+))?$/.exec(part) ?? []
    const isStar = range === '*' || range === '?'
    const bounds = isStar ? [field.min, field.max] : range.split('-').map((word) => numberOf(word, field))
    // `5/15` runs to the maximum, whereas `5` is a single value.
    const [from = Number.NaN, to = part.includes('/') ? field.max : from] = bounds
    const step = Number(stepText)
    if (step === 0 || bounds.length > 2 || !(from >= field.min && to <= field.max && from <= to)) return undefined
    for (let value = from; value <= to; value += step) set.add(value)
    isAny ||= isStar && step === 1
  }
  return { set, isAny }
}

function numberOf(text: string, { min, words = [] }: Field): number {
  const word = words.indexOf(text.toLowerCase())
  return word >= 0 ? word + min : /^\d+$/.test(text) ? Number(text) : Number.NaN
}

type Wanted = Readonly<Record<'minutes' | 'hours' | 'daysOfMonth' | 'months' | 'daysOfWeek', Values>>

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
/** Long enough to reach the next February 29. */
const SEARCH_HORIZON_MS = 5 * 366 * 24 * HOUR_MS
/** From this hour on, the search advances hourly, because daylight saving can shorten or lengthen a day. */
const LATE_HOUR = 21

function nextOf(wanted: Wanted, toWallMs: WallClock, afterMs: number, options: ScheduleOptions): number | undefined {
  let timeMs = (Math.floor(afterMs / MINUTE_MS) + 1) * MINUTE_MS
  while (timeMs <= afterMs + SEARCH_HORIZON_MS) {
    const wall = new Date(toWallMs(timeMs))
    if (options.runsSkippedTimes && hasSkippedMatch(wanted, toWallMs(timeMs - MINUTE_MS), wall.getTime())) return timeMs
    const [hour, minute] = [wall.getUTCHours(), wall.getUTCMinutes()]
    const toNextHourMs = HOUR_MS - minute * MINUTE_MS
    if (!isDay(wanted, wall)) timeMs += toNextHourMs + Math.max(0, LATE_HOUR - hour - 1) * HOUR_MS
    else if (!wanted.hours.set.has(hour)) timeMs += toNextHourMs
    else if (!wanted.minutes.set.has(minute)) timeMs += MINUTE_MS
    else return timeMs
  }
  return undefined
}

/** Takes the wall-clock times of two consecutive minutes, which are further apart only if the clock was set forward. */
function hasSkippedMatch(wanted: Wanted, previousWallMs: number, wallMs: number): boolean {
  for (let skippedMs = previousWallMs + MINUTE_MS; skippedMs < wallMs; skippedMs += MINUTE_MS) {
    const skipped = new Date(skippedMs)
    const isTime = wanted.hours.set.has(skipped.getUTCHours()) && wanted.minutes.set.has(skipped.getUTCMinutes())
    if (isTime && isDay(wanted, skipped)) return true
  }
  return false
}

/** If both day fields are restricted, a match of either is enough. */
function isDay({ months, daysOfMonth, daysOfWeek }: Wanted, wall: Date): boolean {
  if (!months.set.has(wall.getUTCMonth() + 1)) return false
  const [byDate, byWeekday] = [daysOfMonth.set.has(wall.getUTCDate()), daysOfWeek.set.has(wall.getUTCDay())]
  return daysOfMonth.isAny || daysOfWeek.isAny ? byDate && byWeekday : byDate || byWeekday
}
