/** The content of notifications. A message is also the body of the `json` format. */
import { randomUUID } from 'node:crypto'
import { stripVTControlCharacters } from 'node:util'
import type { UpdatePolicy } from '../../crds/index.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import type { Evidence, RecentChange } from '../../lib/diagnosis/evidence.ts'
import { formatRef } from '../../lib/diagnosis/report.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { Finding } from './findings.ts'

type Texts = Record<'object' | 'summary' | 'reason', string> &
  Partial<Record<'id' | 'since' | 'cause' | 'change' | 'undo' | 'affected', string | undefined>>

export interface Message extends Readonly<Texts> {
  readonly type: 'problem' | 'resolved' | 'update' | 'test'
  readonly time: string
  readonly log?: readonly string[] | undefined
}

/** A halted update is not among these, because the diagnosis reports it as a problem. */
export const UPDATE_RESULTS: ReadonlyMap<string | undefined, string> = new Map([
  ['Complete', 'has finished its update'],
  ['Incomplete', 'has finished its update, but not on every machine'],
  ['RolledBack', 'has rolled back its update'],
])
const MAX_LINE_LENGTH = 400
const RECENT_CREATION_MS = 15 * 60_000

/** One bounded line without control characters, direction overrides or split surrogate pairs. */
function toLine(text: string): string {
  const line = stripVTControlCharacters(text.slice(0, MAX_LINE_LENGTH)).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, ' ')
  return text.length > MAX_LINE_LENGTH ? `${line}…` : line
}

export function createMessage(type: Message['type'], texts: Texts): Message {
  const lines = Object.entries(texts).flatMap(([field, text]) => (text ? [[field, toLine(text)]] : []))
  return { id: randomUUID(), type, time: new Date().toISOString(), ...Object.fromEntries(lines) }
}

export function describeProblem(finding: Finding, { log, change }: Evidence, startMs: number): Message {
  const { object, summary, cause, others } = finding
  const where = cause.machine === undefined || cause.object.kind === 'Machine' ? '' : ` on ${cause.machine}`
  // The summary of a machine describes only its heartbeat.
  const isImpaired = object.kind === 'Machine' && cause.reason !== 'MachineNotReady'
  const message = createMessage('problem', {
    object: formatRef(object),
    summary: isImpaired ? `has the problem ${cause.reason}` : summary,
    reason: cause.reason,
    since: new Date(startMs).toISOString(),
    cause: `${formatRef(cause.object)}${where}: ${cause.message}`,
    change: change && describeChange(change),
    undo: change && undoCommand(change, finding, startMs),
    affected: abbreviateList(others, 8),
  })
  return { ...message, log: log.length > 0 ? log.map(toLine) : undefined }
}

function describeChange({ object, action, user, time, summary }: RecentChange): string {
  return `${formatRef(object)} ${action.toLowerCase()}${user ? ` by ${user}` : ''} at ${time}${summary && `: ${summary}`}`
}

/** Suggests a deletion only for an object that failed soon after its creation, and never for a volume. */
function undoCommand({ object, action, canUndo, time }: RecentChange, finding: Finding, startMs: number) {
  if (action !== 'Created') return canUndo ? `flotilla undo ${formatRef(object)}` : undefined
  const { kind, name, namespace } = object
  const isNew = formatRef(object) === formatRef(finding.object) && startMs - Date.parse(time) < RECENT_CREATION_MS
  const command = `flotilla delete ${kind.toLowerCase()} ${name}${namespace ? ` -n ${namespace}` : ''}`
  return isNew && !kind.startsWith('PersistentVolume') ? command : undefined
}

export function describeResolution({ id, object, reason, since }: Message): Message {
  return createMessage('resolved', { id, object, summary: `no longer has the problem ${reason}`, reason, since })
}

export function describeUpdate({ metadata, status: { phase, haltedReason, conditions } = {} }: UpdatePolicy): Message {
  const summary = `${UPDATE_RESULTS.get(phase)}: ${findCondition(conditions, 'Progressing')?.message ?? phase}`
  const object = `updatepolicy/${metadata.name}`
  return createMessage('update', { object, summary, reason: `Update${phase}`, cause: haltedReason })
}

/** The most important lines come first, because some formats cut the end. */
export function textOf(message: Message): string {
  const { type, object, summary, reason, cause, change, undo, since, time, affected, log = [] } = message
  const times = type === 'problem' ? { since, details: `flotilla why ${object}` } : { since, at: time }
  const facts = Object.entries({ cause, 'last change': change, 'to undo it': undo, ...times, 'also affects': affected })
  const lines = facts.flatMap(([label, text]) => (text ? `${label}: ${text}` : []))
  const suffix = type === 'problem' && !summary.includes(reason) ? ` (${reason})` : ''
  return [`${type.toUpperCase()}: ${object} ${summary}${suffix}`, ...lines, ...log.map((line) => `| ${line}`)].join(
    '\n',
  )
}
