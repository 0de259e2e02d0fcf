/**
 * Evaluates the maintenance windows and blackouts of an UpdatePolicy. The controller checks them before it grants a
 * reboot lock, and the agent before it reboots. Pure and total: an invalid window never opens and an invalid blackout
 * never ends; `validateWindow` and `validateBlackout` report why.
 *
 * A window opens at the wall-clock time of its zone and lasts its full length, regardless of daylight saving changes. A
 * start time that is skipped is delayed by the shift, and one that occurs twice uses the first occurrence.
 */
import { durationOr } from '../kind/duration.ts'
import { isTimeZone, wallClock } from '../kind/time-zone.ts'

export interface Window {
  readonly start: string
  readonly length: string
  readonly days?: readonly string[] | undefined
  readonly timezone?: string | undefined
}

export interface Blackout {
  readonly start: string
  readonly end: string
  readonly timezone?: string | undefined
}

export interface RebootSchedule {
  readonly windows?: readonly Window[] | undefined
  readonly blackouts?: readonly Blackout[] | undefined
}

/** An undefined `closesAt` or `opensAt` means never, or at least not within a week. */
export type WindowState =
  | { readonly isOpen: true; readonly openedAt: Date | undefined; readonly closesAt: Date | undefined }
  | { readonly isOpen: false; readonly opensAt: Date | undefined }

const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat']
const DAY_MS = 86_400_000
const WEEK_DAYS = 7

/** A half-open interval. */
interface Span {
  readonly startMs: number
  readonly endMs: number
}

export function evaluateWindows({ windows = [], blackouts = [] }: RebootSchedule, now: Date): WindowState {
  const closed = merged(blackouts.map(spanOfBlackout))
  const opensMs = nextOpenMs(windows, closed, now.getTime())
  if (opensMs === undefined) return { isOpen: false, opensAt: undefined }
  if (opensMs > now.getTime()) return { isOpen: false, opensAt: new Date(opensMs) }
  const window = spansAround(windows, opensMs).find((span) => holds(span, opensMs))
  const starts = [window?.startMs, ...closed.map(({ endMs }) => endMs)].filter(
    (ms) => ms !== undefined && ms <= opensMs,
  )
  const ends = [window?.endMs, ...closed.map(({ startMs }) => startMs)].filter((ms) => ms !== undefined && ms > opensMs)
  return { isOpen: true, openedAt: outermost(Math.max, starts), closesAt: outermost(Math.min, ends) }
}

function outermost(pick: (...all: number[]) => number, times: readonly (number | undefined)[]): Date | undefined {
  const known = times.filter((ms) => ms !== undefined)
  return known.length === 0 ? undefined : new Date(pick(...known))
}

/** The first instant at or after `fromMs` that is inside a window and outside all blackouts. */
function nextOpenMs(windows: readonly Window[], closed: readonly Span[], fromMs: number): number | undefined {
  let atMs = fromMs
  // Each blackout is skipped at most once.
  for (let left = closed.length; left >= 0; left--) {
    const blackout = closed.find((span) => holds(span, atMs))
    if (blackout) atMs = blackout.endMs
    if (!Number.isFinite(atMs)) return undefined
    const window = windows.length === 0 ? undefined : spansAround(windows, atMs).find(({ endMs }) => endMs > atMs)
    if (windows.length > 0 && window === undefined) return undefined
    atMs = Math.max(atMs, window?.startMs ?? atMs)
    if (!closed.some((span) => holds(span, atMs))) return atMs
  }
  return undefined
}

function holds({ startMs, endMs }: Span, atMs: number): boolean {
  return startMs <= atMs && atMs < endMs
}

/** The open intervals from those that may include `atMs` through the following week. */
function spansAround(windows: readonly Window[], atMs: number): Span[] {
  return merged(
    windows.flatMap((window) => {
      const rule = readWindow(window)
      if (typeof rule === 'string') return []
      const today = Math.floor(wallClock(rule.timezone)(atMs) / DAY_MS)
      const days = Array.from({ length: 2 * WEEK_DAYS + 3 }, (_, index) => today - WEEK_DAYS - 1 + index)
      return days
        .filter((day) => rule.days.has(new Date(day * DAY_MS).getUTCDay()))
        .map((day) => instantOf(day * DAY_MS + rule.startMs, rule.timezone))
        .map((startMs) => ({ startMs, endMs: startMs + rule.lengthMs }))
    }),
  )
}

/** Sorts the intervals and merges those that overlap or touch. */
function merged(spans: readonly Span[]): Span[] {
  const all: Span[] = []
  for (const span of spans.toSorted((one, other) => one.startMs - other.startMs)) {
    const last = all.at(-1)
    if (last === undefined || span.startMs > last.endMs) all.push(span)
    else all[all.length - 1] = { startMs: last.startMs, endMs: Math.max(last.endMs, span.endMs) }
  }
  return all
}

interface WindowRule {
  /** Wall-clock time since midnight. */
  readonly startMs: number
  readonly lengthMs: number
  readonly days: ReadonlySet<number>
  readonly timezone: string
}

export function validateWindow(window: Window): string | undefined {
  const rule = readWindow(window)
  return typeof rule === 'string' ? rule : undefined
}

function readWindow({ start, length, days, timezone = 'UTC' }: Window): WindowRule | string {
  const [, day, hours, minutes] = /^(?:([a-z]{3}) +)?([01]?\d|2[0-3]):([0-5]\d)$/i.exec(start) ?? []
  const named = day === undefined ? days : [day]
  const numbers = named?.map((each) => DAYS.indexOf(each.toLowerCase()))
  if (hours === undefined || numbers?.includes(-1))
    return `start "${start}" is not a valid time; use a value such as 04:00 or Thu 04:00`
  if (day !== undefined && days !== undefined)
    return `the day is specified both in start "${start}" and in days; remove one`
  if (numbers?.length === 0) return 'days must not be empty'
  if (!isTimeZone(timezone)) return `unknown time zone "${timezone}"; use a name such as Europe/Berlin`
  const lengthMs = durationOr(length, undefined)
  const maxLengthMs = day === undefined ? DAY_MS : WEEK_DAYS * DAY_MS
  if (lengthMs === undefined) return `length "${length}" is not a valid duration; use a value such as 90m or 1h30m`
  if (lengthMs <= 0) return 'length must be greater than 0'
  if (lengthMs > maxLengthMs)
    return `length "${length}" must not exceed one ${day === undefined ? 'day' : 'week'} (the interval at which the window repeats)`
  const every = new Set(numbers ?? DAYS.keys())
  return { startMs: (Number(hours) * 60 + Number(minutes)) * 60_000, lengthMs, days: every, timezone }
}

export function validateBlackout(blackout: Blackout): string | undefined {
  const span = readBlackout(blackout)
  return typeof span === 'string' ? span : undefined
}

function spanOfBlackout(blackout: Blackout): Span {
  const span = readBlackout(blackout)
  return typeof span === 'string' ? { startMs: -Infinity, endMs: Infinity } : span
}

function readBlackout({ start, end, timezone = 'UTC' }: Blackout): Span | string {
  if (!isTimeZone(timezone)) return `unknown time zone "${timezone}"; use a name such as Europe/Berlin`
  const startMs = parseInstant(start, 0, timezone)
  const endMs = parseInstant(end, DAY_MS, timezone)
  if (startMs === undefined) return `start "${start}" ${INVALID_DATE}`
  if (endMs === undefined) return `end "${end}" ${INVALID_DATE}`
  return endMs > startMs ? { startMs, endMs } : `end must be after start: ${start} to ${end}`
}

const INVALID_DATE = 'is not a valid date; use a value such as 2026-12-24 or 2026-12-24T18:00:00+01:00'

/** `dayMs` is the time of day to assume for a date without a time. */
function parseInstant(text: string, dayMs: number, timezone: string): number | undefined {
  const [, date, time] = /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d))?$/.exec(text) ?? []
  const midnightMs = Date.parse(`${date}T00:00:00Z`)
  // Date.parse accepts 2026-02-30 as a day in March.
  if (Number.isNaN(midnightMs) || !new Date(midnightMs).toISOString().startsWith(`${date}T`)) return undefined
  if (time === undefined) return instantOf(midnightMs + dayMs, timezone)
  const atMs = Date.parse(text)
  return Number.isNaN(atMs) ? undefined : atMs
}

/**
 * The inverse of `wallClock`. An ambiguous time yields its first occurrence, and a skipped time is delayed by the shift.
 */
function instantOf(shownMs: number, timezone: string): number {
  const toWallMs = wallClock(timezone)
  const offsetMs = (atMs: number): number => toWallMs(atMs) - atMs
  const before = shownMs - offsetMs(shownMs - DAY_MS)
  const after = shownMs - offsetMs(shownMs + DAY_MS)
  const [first = before] = [before, after].filter((atMs) => toWallMs(atMs) === shownMs).toSorted((a, b) => a - b)
  return first
}
