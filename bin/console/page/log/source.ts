/** Request URLs and line parsing for systemd journals and container logs. */
import { parseEntry } from '../../../../lib/domain/agent-api/journal-entry.ts'
import { type LogLine, lineOf } from './lines.ts'

export interface LogSource {
  /** `/apis/flotilla.dev/v1/units/web.service/log` */
  readonly path: string
  readonly machine: string
  /** `web@1.service`, or '' for a machine's whole journal, whose entries name their source. */
  readonly name: string
  readonly container?: string
  /** Containers only: each run has its own log. */
  readonly run?: Run
}

interface Run {
  /** The restart count. */
  readonly count: number
  readonly startedMs: number
}

export function keyOf({ path, machine, container = '' }: LogSource): string {
  return [path, machine, container].join(' ')
}

/** A synthetic line that marks a container restart. Journals already contain such a line. */
export function restartMarker(source: LogSource): LogLine | undefined {
  const { machine, run } = source
  if (run === undefined || run.count === 0) return undefined
  const message = `restarted, ${run.count === 1 ? 'once' : `${run.count} times`} so far`
  const timestampUs = run.startedMs * 1_000
  return lineOf({ timestampUs, cursor: '', machine, name: sourceLabel(source), message, kind: 'start' })
}

function sourceLabel({ name, container }: LogSource): string {
  return [name, container].filter((part) => part).join(' ')
}

export function isFromSource(source: LogSource, { machine, name }: LogLine): boolean {
  const sourceName = sourceLabel(source)
  return machine === source.machine && (sourceName === '' || sourceName === name)
}

export interface StartPosition {
  /** Resume after this cursor. */
  readonly after?: string | undefined
  readonly sinceUs?: number | undefined
  /** Number of lines to tail. */
  readonly newest?: number | undefined
}

export function pathOf({ path, container }: LogSource, begin: StartPosition, isFollowed: boolean): string {
  const query = container === undefined ? journalQuery(begin) : containerQuery(begin, container)
  if (isFollowed) query.set('follow', 'true')
  return `${path}?${query}`
}

function journalQuery({ after, sinceUs, newest }: StartPosition): URLSearchParams {
  const query = new URLSearchParams({ output: 'json' })
  if (after !== undefined) query.set('after', after)
  else if (sinceUs !== undefined) query.set('sinceUs', String(Math.max(0, Math.round(sinceUs))))
  else if (newest !== undefined) query.set('lines', String(newest))
  return query
}

function containerQuery({ after, sinceUs, newest }: StartPosition, container: string): URLSearchParams {
  const query = new URLSearchParams({ container, timestamps: 'true' })
  if (after !== undefined) query.set('sinceTime', after)
  else if (sinceUs !== undefined) query.set('sinceTime', new Date(sinceUs / 1_000).toISOString())
  else if (newest !== undefined) query.set('tailLines', String(newest))
  return query
}

/** Parses the lines after the cursor `after`, skipping keep-alives and truncated lines. */
export function linesOf(source: LogSource, texts: readonly string[], after?: string): readonly LogLine[] {
  if (source.container === undefined) return texts.flatMap((text) => journalLine(source, text) ?? [])
  return texts.flatMap((text) => {
    const line = containerLine(source, text)
    // Container logs resume at a timestamp, so lines can repeat.
    return line === undefined || (after !== undefined && line.cursor <= after) ? [] : line
  })
}

const MANAGERS = new Set(['systemd', 'flotilla'])
/** Matches systemd's message. */
const STARTED_MESSAGE = /^Started /

function journalLine({ machine, name }: LogSource, text: string): LogLine | undefined {
  const entry = parseEntry(text)
  if (entry === undefined) return undefined
  const { cursor, timestampUs, message, identifier, priority } = entry
  const isManager = name !== '' && MANAGERS.has(identifier)
  const kind = isManager ? (STARTED_MESSAGE.test(message) ? 'start' : 'manager') : kindOf(priority)
  return lineOf({ timestampUs, cursor, machine, name: name || identifier, message, kind })
}

function kindOf(priority: number): LogLine['kind'] {
  if (priority <= 3) return 'error'
  return priority === 4 ? 'warning' : 'said'
}

/** `2026-12-24T08:00:00.123456789Z listening on 8080` */
function containerLine(source: LogSource, text: string): LogLine | undefined {
  const end = text.indexOf(' ')
  const cursor = text.slice(0, end)
  const ms = Date.parse(cursor)
  if (end < 0 || Number.isNaN(ms)) return undefined
  const micros = Number(/\.\d{3}(\d{3})/.exec(cursor)?.[1] ?? 0)
  const [timestampUs, message] = [ms * 1_000 + micros, text.slice(end + 1)]
  return lineOf({ timestampUs, cursor, machine: source.machine, name: sourceLabel(source), message, kind: 'said' })
}
