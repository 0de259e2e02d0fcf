/** Wall-clock time in IANA time zones. */

/** Returns the zone's wall-clock time at an instant, in whole seconds, expressed as a UTC timestamp. */
export type WallClock = (atMs: number) => number

/** A formatter is slow to create. Zone names are case-insensitive, so users can supply any number of them. */
const MAX_CACHED_FORMATS = 64
const formats = new Map<string, Intl.DateTimeFormat>()

/** Throws a RangeError if the zone is unknown. */
export function wallClock(timeZone: string): WallClock {
  if (timeZone === 'UTC') return (atMs) => Math.floor(atMs / 1_000) * 1_000
  const format = getFormat(timeZone)
  return (atMs) => {
    // The format is always 12/31/2026, 23:59:59.
    const [month = 1, day, year = 0, hour, minute, second] = format.format(atMs).split(/\D+/).map(Number)
    return Date.UTC(year, month - 1, day, hour, minute, second)
  }
}

export function isTimeZone(name: string): boolean {
  try {
    wallClock(name)
    return true
  } catch {
    return false
  }
}

function getFormat(timeZone: string): Intl.DateTimeFormat {
  const cached = formats.get(timeZone)
  if (cached) return cached
  const format = new Intl.DateTimeFormat('en-US', {
    timeZone,
    hourCycle: 'h23',
    year: 'numeric',
    month: 'numeric',
    day: 'numeric',
    hour: 'numeric',
    minute: 'numeric',
    second: 'numeric',
  })
  if (formats.size >= MAX_CACHED_FORMATS) formats.clear()
  formats.set(timeZone, format)
  return format
}
