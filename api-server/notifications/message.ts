/** The content of notifications. A message is also the body of the `json` format. */

import { randomUUID } from 'node:crypto'
import { stripVTControlCharacters } from 'node:util'
import type { UpdatePolicy } from '../../crds/index.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { type Availability, listNames, sortByUrgency } from '../../lib/domain/diagnosis/availability.ts'
import { type Evidence, formatUndoCommand, type RecentChange } from '../../lib/domain/diagnosis/evidence.ts'
import { formatRef } from '../../lib/domain/diagnosis/report.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { Finding } from './findings.ts'
import type { RepeatReason } from './repeats.ts'

type Texts = Record<'object' | 'summary' | 'reason', string> &
  Partial<
    Record<
      'id' | 'since' | 'cause' | 'change' | 'undo' | 'affected' | 'down' | 'degraded' | 'alsoAffected',
      string | undefined
    >
  >

/** The labels that distinguish the alerts of one object in Alertmanager. */
interface AlertLabels {
  readonly alertname: string
  readonly escalation?: string
  readonly part?: string
  readonly availability?: Availability
  readonly severity?: 'warning'
}

export interface Message extends Readonly<Texts> {
  readonly type: 'problem' | 'resolved' | 'update' | 'summary' | 'test'
  readonly time: string
  /** The worst state among the objects of a problem. */
  readonly availability?: Availability
  readonly log?: readonly string[] | undefined
  /** Set on delivery. */
  readonly fleet?: string | undefined
  /** Why a problem is sent again. */
  readonly repeat?: RepeatReason
  /** The lines of a summary. */
  readonly items?: readonly string[]
  /** Defaults to one alert that is named after the reason. */
  readonly alerts?: readonly AlertLabels[] | undefined
}

/** A halted update is not among these, because the diagnosis reports it as a problem. */
export const UPDATE_RESULTS: ReadonlyMap<string | undefined, string> = new Map([
  ['Complete', 'has finished its update'],
  ['Incomplete', 'has finished its update, but not on every machine'],
  ['RolledBack', 'has rolled back its update'],
])
const REPEAT_LABELS: Readonly<Record<RepeatReason, string>> = {
  worse: 'worse',
  'new-cause': 'new cause',
  reminder: 'still open',
}
const MAX_ALERTS = 8
const MAX_NAMED = 8
const MAX_LINE_LENGTH = 400
/** Fits a server's last error with its remedy. Workloads get less, because hundreds of their messages may be stored. */
const MAX_FLEET_CAUSE_LENGTH = 1_600
const RECENT_CREATION_MS = 60_000

/** One bounded line without control characters, direction overrides or split surrogate pairs. */
export function toLine(text: string): string {
  return toBoundedLine(text, MAX_LINE_LENGTH)
}

function toBoundedLine(text: string, maxLength: number): string {
  const line = stripVTControlCharacters(text.slice(0, maxLength)).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, ' ')
  return text.length > maxLength ? `${line}…` : line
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
  const affected = sortByUrgency(others).map((other) => formatRef(other.object))
  const message = createMessage('problem', {
    object: formatRef(object),
    summary: isImpaired ? `has the problem ${cause.reason}` : summary,
    reason: cause.reason,
    since: new Date(startMs).toISOString(),
    change: change && describeChange(change),
    undo: change && undoCommand(change, finding, startMs),
    affected: abbreviateList(affected, MAX_NAMED),
    down: abbreviateList(listNames([finding, ...others], 'down'), MAX_NAMED),
    degraded: abbreviateList(listNames([finding, ...others], 'degraded'), MAX_NAMED),
    alsoAffected: abbreviateList(listNames(others, undefined), MAX_NAMED),
  })
  const isWorkload = Boolean(cause.object.namespace) || cause.object.kind === 'Unit'
  const maxLength = isWorkload ? MAX_LINE_LENGTH : MAX_FLEET_CAUSE_LENGTH
  const causeLine = toBoundedLine(`${formatRef(cause.object)}${where}: ${cause.message}`, maxLength)
  return {
    ...message,
    ...classify(message, finding),
    cause: causeLine,
    log: log.length > 0 ? log.map(toLine) : undefined,
  }
}

/** A degraded workload is a warning. A failed machine or volume stays critical, whatever runs on it. */
function classify({ reason, down, degraded }: Message, root: Finding): Pick<Message, 'availability' | 'alerts'> {
  if (!down && !degraded) return {}
  const availability = down ? 'down' : 'degraded'
  const isWarning = !down && root.isDegraded
  return { availability, alerts: [{ alertname: reason, availability, ...(isWarning && { severity: 'warning' }) }] }
}

function describeChange({ object, action, user, time, summary }: RecentChange): string {
  return `${formatRef(object)} ${action.toLowerCase()}${user ? ` by ${user}` : ''} at ${time}${summary && `: ${summary}`}`
}

/** Suggests a deletion only for an object that failed by itself right after its creation, and never for a volume. */
function undoCommand(change: RecentChange, finding: Finding, startMs: number): string | undefined {
  const { object, action, canUndo, time } = change
  if (action !== 'Created') return canUndo ? formatUndoCommand(change) : undefined
  const { kind, name, namespace } = object
  const isNew = formatRef(object) === formatRef(finding.object) && startMs - Date.parse(time) < RECENT_CREATION_MS
  const command = `flotilla delete ${kind.toLowerCase()} ${name}${namespace ? ` -n ${namespace}` : ''}`
  const { cause } = finding
  const isAboutMachines = cause.reason === 'Unschedulable' || cause.object.kind === 'Machine'
  return isNew && !isAboutMachines && !kind.startsWith('PersistentVolume') ? command : undefined
}

export function listAlerts({ alerts, reason }: Message): readonly AlertLabels[] {
  return alerts ?? [{ alertname: reason }]
}

/** Alertmanager notifies only of new labels, so an escalation adds an alert. The earlier ones keep firing. */
export function describeRepeat(previous: Message, current: Message, repeat: RepeatReason): Message {
  const alerts = [...listAlerts(previous)]
  const escalation = String(Number(alerts.at(-1)?.escalation ?? 0) + 1)
  if (repeat !== 'reminder') alerts.push({ alertname: current.reason, ...current.alerts?.[0], escalation })
  return { ...current, id: previous.id, since: previous.since, repeat, alerts: alerts.slice(-MAX_ALERTS) }
}

export function describeResolution({ id, object, reason, since, alerts }: Message): Message {
  const summary = `no longer has the problem ${reason}`
  return { ...createMessage('resolved', { id, object, summary, reason, since }), alerts }
}

export function describeUpdate({ metadata, status = {} }: UpdatePolicy): Message {
  const { phase, version, haltedReason, conditions } = status
  const result = phase === 'Complete' && !version ? 'has completed its reboots' : UPDATE_RESULTS.get(phase)
  const summary = `${result}: ${findCondition(conditions, 'Progressing')?.message ?? phase}`
  const object = `updatepolicy/${metadata.name}`
  return createMessage('update', { object, summary, reason: `Update${phase}`, cause: haltedReason })
}

/** The most important lines come first, because some formats cut the end. */
export function textOf(message: Message): string {
  const { type, object, summary, reason, cause, change, undo, since, time, log = [] } = message
  const { fleet, repeat, down, degraded, alsoAffected, items = [] } = message
  const times = type === 'problem' ? { since, details: `flotilla why ${object}` } : { since, at: time }
  const facts = {
    down,
    fleet,
    cause,
    'last change': change,
    'to undo it': undo,
    ...times,
    degraded,
    'also affects': alsoAffected,
  }
  const lines = Object.entries(facts).flatMap(([label, text]) => (text ? `${label}: ${text}` : []))
  const suffix = type === 'problem' && !summary.includes(reason) ? ` (${reason})` : ''
  const heading = repeat ? `PROBLEM (${REPEAT_LABELS[repeat]})` : type.toUpperCase()
  return [`${heading}: ${object} ${summary}${suffix}`, ...lines, ...items, ...log.map((line) => `| ${line}`)].join('\n')
}
