/** Timer, socket and path units: which unit they start, and how often. */
import * as z from 'zod'
import { parseTimeSpanMs } from './time-span.ts'
import { parseUnitName } from './unit-name.ts'
import { parseUnit, UnitFileError, type UnitSections, type UnitTexts } from './unit-syntax.ts'

export const TriggerStatus = z.strictObject({
  name: z.string().describe('Name of the timer, socket or path unit in systemd.'),
  intervalSeconds: z.int().optional().describe('Approximate time between the runs of a repeating timer.'),
  runStartTime: z.string().optional().describe("Time at which the main process of the timer's current run started."),
  recentRunSeconds: z
    .array(z.int())
    .optional()
    .describe('Durations of the latest runs that did not fail. Outliers are capped.'),
  lastRunFailed: z.boolean().optional().describe('True from a failed run until a later one succeeds.'),
})
export type TriggerStatus = z.infer<typeof TriggerStatus>

export interface Trigger extends Pick<TriggerStatus, 'name' | 'intervalSeconds'> {
  /** The unit that it starts. */
  readonly target: string
}

const TARGET_SETTINGS: Readonly<Record<string, readonly [section: string, key: string]>> = {
  timer: ['Timer', 'Unit'],
  socket: ['Socket', 'Service'],
  path: ['Path', 'Unit'],
}

const MINUTE = 60
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR
const WEEK = 7 * DAY
const SHORTHANDS: ReadonlyMap<string, number> = new Map([
  ['minutely', MINUTE],
  ['hourly', HOUR],
  ['daily', DAY],
])

/** Undefined for other types of units, and for a file with a syntax error. */
export function readTrigger(name: string, texts: UnitTexts): Trigger | undefined {
  const { type, instance = '' } = parseUnitName(name)
  const setting = TARGET_SETTINGS[type]
  const file = setting && parseValidUnit(texts)
  if (setting === undefined || file === undefined) return undefined
  const target = file.last(...setting)?.replaceAll('%i', instance) ?? `${name.slice(0, -type.length)}service`
  return { name, target, intervalSeconds: estimateTimerInterval(file) }
}

/** Undefined for a file with a syntax error, which the unit's status reports. */
export function parseValidUnit(texts: UnitTexts): UnitSections | undefined {
  try {
    return parseUnit(texts)
  } catch (error) {
    if (error instanceof UnitFileError) return undefined
    throw error
  }
}

/** In seconds, and at most a week. Undefined if the timer does not repeat. */
function estimateTimerInterval(file: UnitSections): number | undefined {
  const spans = [...file.all('Timer', 'OnUnitActiveSec'), ...file.all('Timer', 'OnUnitInactiveSec')]
  const intervals = [
    ...spans.map((span) => (parseTimeSpanMs(span) ?? Number.POSITIVE_INFINITY) / 1_000),
    ...file.all('Timer', 'OnCalendar').flatMap((event) => estimateCalendarInterval(event) ?? []),
  ]
  if (intervals.length === 0) return undefined
  return Math.ceil(intervals.reduce((shortest, interval) => Math.min(shortest, interval), WEEK))
}

/** The finest field with several values decides. systemd computes no next time while the service is running. */
function estimateCalendarInterval(event: string): number | undefined {
  const words = event.toLowerCase().split(/\s+/)
  const [first = ''] = words
  if (first.endsWith('ly')) return SHORTHANDS.get(first) ?? WEEK
  const date = words.find((word) => /^[\d*@]/.test(word) && !word.includes(':')) ?? '*'
  const hasFixedYear = /^(?:\d{4}|@)/.test(date)
  if (hasFixedYear) return undefined
  const [hour = '0', minute = '0', second = '0'] = words.find((word) => word.includes(':'))?.split(':') ?? []
  const withinDay =
    estimateStep(second, 1, MINUTE) ?? estimateStep(minute, MINUTE, HOUR) ?? estimateStep(hour, HOUR, DAY)
  const isOneWeekday = /^[a-z]+$/.test(first)
  return withinDay ?? (isOneWeekday || !date.endsWith('*') ? WEEK : DAY)
}

/** The seconds between the values of one field of a time. Undefined if it has only one value. */
function estimateStep(field: string, unitSeconds: number, cycleSeconds: number): number | undefined {
  const step = Number.parseFloat(field.split('/')[1] ?? '')
  if (step > 0) return step * unitSeconds
  if (field === '*' || field.includes('..')) return unitSeconds
  const count = field.split(',').length
  return count > 1 ? cycleSeconds / count : undefined
}
