/** Formats a timeline for the terminal, in the local time zone. Pure. */
import { humanDuration } from '../../../crds/kind/age.ts'
import { formatRef } from '../../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry, TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { observedIntervals, observedMs } from '../../../lib/domain/timeline/periods.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Paint, Tone } from '../terminal/output.ts'

interface Times {
  readonly sinceMs: number
  readonly untilMs?: number | undefined
  readonly nowMs: number
}

const MINUTE_MS = 60_000
const LABEL_WIDTH = 'deployment'.length
const DURATION_WIDTH = 'ongoing'.length
const DETAIL_INDENT = ' '.repeat('  00:00:00'.length + LABEL_WIDTH + DURATION_WIDTH + 8)
const MAX_LOG_COMMANDS = 3
const MAX_PERIODS = 10
const KINDS_WITH_LOGS = ['Deployment', 'StatefulSet', 'DaemonSet', 'CronJob', 'Job', 'Pod', 'Unit', 'Ingress']

export function formatTimeline(report: TimelineReport, times: Times, paint: Paint): string[] {
  const { sinceMs, nowMs } = times
  const { entries, omitted, recordedSince } = report
  const lines: string[] = []
  let currentDay = ''
  for (const entry of entries) {
    const day = formatDayHeading(new Date(entry.start))
    if (day !== currentDay) lines.push(paint('bold', day))
    currentDay = day
    lines.push(...formatEntry(entry, times, paint))
  }
  if (entries.length > 0) lines.push('')

  const problems = entries.filter(({ type }) => type === 'Problem')
  lines.push(summarize(problems, omitted))
  if (entries.some(({ type }) => type === 'Gap'))
    lines.push(paint('warn', 'the record has a gap, so problems may be missing'))
  if (omitted > 0) lines.push(paint('warn', `${omitted} older entries are not shown; use --all, or an earlier --until`))
  const recordedMs = Date.parse(recordedSince)
  if (recordedMs > sinceMs) lines.push(paint('warn', `the record is complete only since ${formatMinute(recordedMs)}`))
  const commands = suggestLogCommands(problems, nowMs)
  return commands.length === 0 ? lines : [...lines, '', 'Logs from around these problems:', ...commands]
}

function formatEntry(entry: TimelineEntry, times: Times, paint: Paint): string[] {
  const { type, object, summary, cause, machine, user, count = 1, alsoAffected } = entry
  const label = type === 'Problem' && entry.isDown ? 'outage' : type.toLowerCase()
  const notes = [
    ...(user ? [`by ${user}`] : []),
    ...(machine && object.kind !== 'Machine' ? [`on ${machine}`] : []),
    ...(count > 1 ? [`${count} times${formatSpread(entry)}`] : []),
  ]
  const suffix = notes.length > 0 ? ` (${notes.join(', ')})` : ''
  const columns = [
    formatClock(new Date(entry.start)),
    paint(chooseTone(entry), label.padEnd(LABEL_WIDTH)),
    formatDuration(entry).padStart(DURATION_WIDTH),
    printable(`${formatRef(object)} ${summary}${suffix}`),
  ]
  const affected = alsoAffected && `also affected: ${alsoAffected.map((each) => formatRef(each)).join(', ')}`
  const details = [cause, affected, formatPeriods(entry, times)]
  return [`  ${columns.join('  ')}`, ...details.flatMap((line) => (line ? [DETAIL_INDENT + printable(line)] : []))]
}

function chooseTone({ type }: TimelineEntry): Tone | undefined {
  if (type === 'Deployment') return undefined
  return type === 'Problem' ? 'bad' : 'warn'
}

function formatDuration(entry: TimelineEntry): string {
  const { start, end } = entry
  if (end === undefined) return 'ongoing'
  return end === start ? '' : humanDuration(observedMs(entry, Date.parse(end)))
}

/** The time over which the repetitions were spread, if it differs from their duration. */
function formatSpread({ start, end, pauses }: TimelineEntry): string {
  return pauses && end ? ` within ${humanDuration(Date.parse(end) - Date.parse(start))}` : ''
}

/** When a problem with pauses was present. Lists the latest periods within the requested time, and counts the others. */
function formatPeriods(entry: TimelineEntry, { sinceMs, untilMs, nowMs }: Times): string | undefined {
  const all = observedIntervals(entry, Number.POSITIVE_INFINITY)
  const requested = all.filter(([startMs, endMs]) => endMs >= sinceMs && startMs <= (untilMs ?? nowMs))
  if (all.length < 2 || requested.length === 0) return undefined
  const periods = requested.slice(-MAX_PERIODS).map(([startMs, endMs]) => {
    const end = Number.isFinite(endMs) ? formatClock(new Date(endMs)) : 'now'
    return `${formatClock(new Date(startMs))} to ${end}`
  })
  const others = all.length - periods.length
  return `periods: ${periods.join(', ')}${others > 0 ? `, and ${others} more` : ''}`
}

function summarize(problems: readonly TimelineEntry[], omitted: number): string {
  const scope = omitted > 0 ? 'among these entries' : 'recorded in this period'
  if (problems.length === 0) return `no problems ${scope}`
  const ongoing = problems.filter(({ end }) => end === undefined).length
  return `${problems.length} ${problems.length === 1 ? 'problem' : 'problems'} ${scope}, ${ongoing || 'none'} ongoing`
}

/** One command for each of the objects that failed last, which covers its latest problem. */
function suggestLogCommands(problems: readonly TimelineEntry[], nowMs: number): string[] {
  const commands = new Map<string, string>()
  for (const { object, start, end } of problems.toReversed()) {
    const reference = printable(formatRef(object))
    if (!KINDS_WITH_LOGS.includes(object.kind) || commands.has(reference)) continue
    const since = formatMinute(Date.parse(start) - 5 * MINUTE_MS)
    const untilMs = end === undefined ? nowMs : Date.parse(end) + 2 * MINUTE_MS
    const until = untilMs < nowMs ? ` --until "${formatMinute(untilMs)}"` : ''
    commands.set(reference, `  flotilla logs ${reference} --since "${since}"${until}`)
  }
  return [...commands.values()].slice(0, MAX_LOG_COMMANDS).reverse()
}

/** `Fri 2027-01-01 (UTC+0100)` */
function formatDayHeading(time: Date): string {
  const weekday = time.toDateString().slice(0, 3)
  const offset = time.getTimezoneOffset() === 0 ? '' : time.toTimeString().slice(12, 17)
  return `${weekday} ${toLocalIso(time).slice(0, 10)} (UTC${offset})`
}

function formatClock(time: Date): string {
  return toLocalIso(time).slice(11, 19)
}

/** `2027-01-01 03:12`, as `--since` accepts it. */
function formatMinute(timeMs: number): string {
  return toLocalIso(new Date(timeMs)).slice(0, 16).replace('T', ' ')
}

function toLocalIso(time: Date): string {
  return new Date(time.getTime() - time.getTimezoneOffset() * MINUTE_MS).toISOString()
}
