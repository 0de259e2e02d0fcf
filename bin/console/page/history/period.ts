/** The period that a page's charts, timeline and log search show. */

export interface Period {
  /** An age such as `12h`, or a time in RFC 3339 format. */
  readonly since: string
  /** In RFC 3339 format. If absent, the period ends now. */
  readonly until?: string | undefined
}

export const MINUTE_MS = 60_000
const UNITS_MS: Readonly<Record<string, number>> = { m: MINUTE_MS, h: 60 * MINUTE_MS, d: 1_440 * MINUTE_MS }
const DEFAULT_PERIOD: Period = { since: '24h' }

/** Returns NaN for invalid text. */
function parseTime(text: string, nowMs: number): number {
  const [, count, unit = ''] = /^(\d{1,4})([mhd])$/.exec(text) ?? []
  const unitMs = UNITS_MS[unit]
  if (unitMs !== undefined) return nowMs - Number(count) * unitMs
  return /^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(text) : Number.NaN
}

export function boundsOf({ since, until }: Period, nowMs = Date.now()): readonly [startMs: number, endMs: number] {
  return [parseTime(since, nowMs), until === undefined ? nowMs : parseTime(until, nowMs)]
}

/** Reads `since` and `until` from a page's URL. An invalid period is replaced by the default. */
export function periodIn(query: URLSearchParams): Period {
  const period: Period = { since: query.get('since') ?? '', until: query.get('until') ?? undefined }
  const [startMs, endMs] = boundsOf(period)
  return startMs < endMs ? period : DEFAULT_PERIOD
}

/** Rounds outward to whole minutes. A period that would end in the future stays open. */
export function periodBetween(startMs: number, endMs: number): Period {
  const sinceMs = Math.floor(startMs / MINUTE_MS) * MINUTE_MS
  const untilMs = Math.ceil(endMs / MINUTE_MS) * MINUTE_MS
  return {
    since: new Date(sinceMs).toISOString(),
    until: untilMs < Date.now() ? new Date(untilMs).toISOString() : undefined,
  }
}

/** The URL of a request to one of the history APIs. */
export function historyUrl(path: string, query: object, period: Period): string {
  const [startMs, endMs] = boundsOf(period)
  const times = { since: new Date(startMs).toISOString(), until: period.until && new Date(endMs).toISOString() }
  const parameters = Object.entries({ ...query, ...times }).filter((pair): pair is [string, string] => Boolean(pair[1]))
  return `${path}?${new URLSearchParams(parameters)}`
}
