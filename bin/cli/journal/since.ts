/** Parses `--since` and `--until`. */

/** Time spans and their names as journalctl and systemd.time(7) know them, in milliseconds. */
const SPANS_MS: readonly (readonly [RegExp, number])[] = [
  [/^(?:ms|msec)$/, 1],
  [/^(?:s|sec|seconds?)$/, 1_000],
  [/^(?:m|min|minutes?)$/, 60_000],
  [/^(?:h|hr|hours?)$/, 3_600_000],
  [/^(?:d|days?)$/, 86_400_000],
  [/^(?:w|weeks?)$/, 604_800_000],
  [/^(?:M|months?)$/, 2_629_800_000],
  [/^(?:y|years?)$/, 31_557_600_000],
]
const DAYS: Readonly<Record<string, number>> = { yesterday: -1, today: 0, tomorrow: 1 }
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec']
const CLOCK = '(\\d{1,2}):(\\d{2})(?::(\\d{2})(\\.\\d{1,6})?)?'
/** `Fri 2026-12-18 01:53:59 UTC`. Either the date or the time is required; the rest is optional. */
const MOMENT = new RegExp(
  `^(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]* )?(?:(\\d{4}|\\d{2})-(\\d{1,2})-(\\d{1,2}))?(?:(?:^|[ t])${CLOCK})? ?(utc|z|[+-]\\d{2}:?\\d{2})?$`,
)
/** `Dec 18 01:53:59`, the prefix of journal lines. */
const LOGGED = new RegExp(`^(${MONTHS.join('|')}) +(\\d{1,2}) ${CLOCK}$`)

const TIME_OF_DAY = /^\s*\d{1,2}:/

export interface PeriodFlags {
  readonly since?: string | undefined
  readonly until?: string | undefined
}

/** A bound is undefined if its flag is absent. */
export interface Period {
  readonly sinceMs: number | undefined
  readonly untilMs: number | undefined
}

/**
 * A time of day that is still ahead means yesterday's, so that `--since 22:00 --until 23:00` works in the morning.
 * Throws on an invalid time or a reversed period.
 */
export function parsePeriod({ since, until }: PeriodFlags, nowMs: number): Period {
  const sinceMs = since === undefined ? undefined : parseBoundMs(since, nowMs, 0)
  const untilMs = until === undefined ? undefined : parseBoundMs(until, nowMs, sinceMs ?? 0)
  if (sinceMs !== undefined && untilMs !== undefined && untilMs < sinceMs)
    throw new Error(`--until ${until} is earlier than --since ${since}`)
  return { sinceMs, untilMs }
}

function parseBoundMs(text: string, nowMs: number, afterMs: number): number {
  const timeMs = Math.max(0, parseSinceMs(text, nowMs))
  if (timeMs <= nowMs || !TIME_OF_DAY.test(text)) return timeMs
  const yesterdayMs = parseSinceMs(text, parseSinceMs('yesterday', nowMs))
  return yesterdayMs > afterMs ? yesterdayMs : timeMs
}

/**
 * Accepts journalctl's formats: a time span, a date, a time of day, or a journal timestamp. Throws on anything else.
 */
export function parseSinceMs(text: string, nowMs: number): number {
  const spaced = text.trim().replace(/\s+/g, ' ')
  const words = spaced.toLowerCase()
  const found = spanMs(spaced, nowMs) ?? dayMs(words, nowMs) ?? momentMs(words, nowMs) ?? loggedMs(words, nowMs)
  if (found !== undefined) return found
  throw new Error(
    `"${text}" is not a valid time: use a span (10m, "2 hours ago"), a date ("2026-11-21 13:00", 2026-11-21T13:00:00Z), or a time of day (13:00)`,
  )
}

function spanMs(words: string, nowMs: number): number | undefined {
  const [, sign = '', span = '', ago] = /^([+-]?)((?:\d+(?:\.\d+)? ?[A-Za-z]+ ?)+?)( ?ago)?$/.exec(words) ?? []
  let sumMs = 0
  for (const [, count, unit = ''] of span.matchAll(/(\d+(?:\.\d+)?) ?([A-Za-z]+) ?/gy)) {
    const known = SPANS_MS.find(([name]) => name.test(unit))
    if (known === undefined) return undefined
    sumMs += Number(count) * known[1]
  }
  if (span === '' || (sign !== '' && ago !== undefined)) return undefined
  return sign === '+' ? nowMs + sumMs : nowMs - sumMs
}

function dayMs(words: string, nowMs: number): number | undefined {
  if (words === 'now') return nowMs
  if (/^@\d{1,12}(\.\d+)?$/.test(words)) return Number(words.slice(1)) * 1_000
  const days = DAYS[words]
  if (days === undefined) return undefined
  const now = new Date(nowMs)
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() + days).getTime()
}

function momentMs(words: string, nowMs: number): number | undefined {
  const match = MOMENT.exec(words)
  if (!match || (match[1] ?? match[4]) === undefined) return undefined
  const [, year, month, day, hour, minute, second, fraction, zone] = match
  const today = new Date(nowMs)
  const date: Day = year
    ? [Number(year.length === 2 ? `${Number(year) < 69 ? 20 : 19}${year}` : year), Number(month), Number(day)]
    : [today.getFullYear(), today.getMonth() + 1, today.getDate()]
  return timeOf(date, [Number(hour ?? 0), Number(minute ?? 0), Number(second ?? 0), Number(fraction ?? 0)], zone)
}

/** Journal timestamps have no year, so the most recent occurrence is used. */
function loggedMs(words: string, nowMs: number): number | undefined {
  const [, month, day, hour, minute, second] = LOGGED.exec(words) ?? []
  if (month === undefined) return undefined
  const clock: Clock = [Number(hour), Number(minute), Number(second ?? 0), 0]
  const inYear = (year: number) => timeOf([year, MONTHS.indexOf(month) + 1, Number(day)], clock, undefined)
  const year = new Date(nowMs).getFullYear()
  const thisYearMs = inYear(year)
  return thisYearMs !== undefined && thisYearMs <= nowMs ? thisYearMs : inYear(year - 1)
}

type Day = readonly [year: number, month: number, day: number]
type Clock = readonly [hour: number, minute: number, second: number, fraction: number]

/** Undefined for an impossible date or time, such as February 30. */
function timeOf([year, month, day]: Day, [hour, minute, second, fraction]: Clock, zone: string | undefined) {
  const utc = new Date(Date.UTC(year, month - 1, day, hour, minute, second))
  const isReal = utc.getUTCMonth() === month - 1 && utc.getUTCDate() === day && hour < 24 && minute < 60 && second < 60
  if (!isReal) return undefined
  const localMs = new Date(year, month - 1, day, hour, minute, second).getTime()
  const [, sign, hours, minutes] = /^([+-])(\d{2}):?(\d{2})$/.exec(zone ?? '') ?? []
  const aheadMs = sign === undefined ? 0 : Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * 60_000
  return (zone === undefined ? localMs : utc.getTime() - aheadMs) + fraction * 1_000
}
