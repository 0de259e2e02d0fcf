/** Time formatting: "4 min" for up to a day, then "Thu 14:02", with the exact time in a tooltip. */
import { signal } from '@preact/signals'

const SECOND_MS = 1_000
const MINUTE_MS = 60 * SECOND_MS
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS

/** Updated only while the tab is visible. */
export const nowMs = signal(Date.now())
setInterval(() => {
  if (!document.hidden) nowMs.value = Date.now()
}, 5 * SECOND_MS)

function ageText(atMs: number, now: number): string {
  const age = Math.max(0, now - atMs)
  if (age < MINUTE_MS) return `${Math.floor(age / SECOND_MS)} s`
  if (age < HOUR_MS) return `${Math.floor(age / MINUTE_MS)} min`
  if (age < DAY_MS) return `${Math.floor(age / HOUR_MS)} h`
  const options = age < 6 * DAY_MS ? ({ weekday: 'short' } as const) : ({ day: 'numeric', month: 'short' } as const)
  return `${new Intl.DateTimeFormat('en', options).format(atMs)} ${clockText(atMs)}`
}

export function clockText(atMs: number): string {
  return new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' }).format(atMs)
}

export function formatExactTime(atMs: number): string {
  return new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'long' }).format(atMs)
}

/** `14:02` for today, `Sat 02:00` for another day. */
export function formatShortTime(atMs: number, now = Date.now()): string {
  const isToday = new Date(atMs).toDateString() === new Date(now).toDateString()
  const day =
    Math.abs(atMs - now) < 6 * DAY_MS ? ({ weekday: 'short' } as const) : ({ day: 'numeric', month: 'short' } as const)
  return isToday ? clockText(atMs) : `${new Intl.DateTimeFormat('en', day).format(atMs)} ${clockText(atMs)}`
}

/** `Sat 23:50 to today 00:10`, or a single time if both are in the same minute. */
export function formatTimeRange(startMs: number, endMs: number | undefined): string {
  const start = formatShortTime(startMs)
  if (endMs === undefined) return `${start} to now`
  const end = formatShortTime(endMs)
  const hasOnlyStartDay = start !== clockText(startMs) && end === clockText(endMs)
  return start === end ? start : `${start} to ${hasOnlyStartDay ? 'today ' : ''}${end}`
}

/** Converts the UTC timestamps in a server message to local time. */
export function inLocalTimes(text: string): string {
  return text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => formatShortTime(Date.parse(time)))
}

export function Ago({ atMs }: { readonly atMs: number }) {
  return (
    <time dateTime={new Date(atMs).toISOString()} title={formatExactTime(atMs)}>
      {ageText(atMs, nowMs.value)}
    </time>
  )
}

const PARTS_MS: Readonly<Record<string, number>> = {
  s: SECOND_MS,
  m: MINUTE_MS,
  h: HOUR_MS,
  d: DAY_MS,
  y: 365 * DAY_MS,
}

/**
 * Converts a Table age such as `3d4h`, relative to the row's arrival, into a time. Returns undefined if it is not an
 * age.
 */
export function timeOfAge(age: unknown, arrivedMs: number): number | undefined {
  const parts = [...String(age ?? '').matchAll(/(\d+)([smhdy])/gy)]
  if (parts.length === 0) return undefined
  return arrivedMs - parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (PARTS_MS[unit] ?? 0), 0)
}
