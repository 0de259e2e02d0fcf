/**
 * Reads the log lines and the change behind a cause. Clients do this with their own credentials, so the API server
 * authorizes it like any other read. Runs in browsers too.
 */
import { type FieldChange, type History, REVISIONS, type Revision } from '../../client/history.ts'
import { type Cause, formatRef, type ObjectRef } from './report.ts'

export interface RecentChange {
  readonly object: ObjectRef
  readonly action: 'Created' | 'Edited' | 'Deleted'
  readonly user: string | undefined
  readonly time: string
  /** The changed fields; empty for a creation or a deletion. */
  readonly summary: string
  /** False also for a revert, and for a change that is too old to be the likely cause or works elsewhere. */
  readonly canUndo: boolean
  /** The revision before the change, if a plain undo would revert a later one. */
  readonly undoTo?: number
}

export interface Evidence {
  /** As the program wrote them: escape them for display. */
  readonly log: readonly string[]
  /** The latest change that a user made to the cause's inputs, except restarts and incidental later changes. */
  readonly change?: RecentChange | undefined
}

interface Failure {
  readonly failedMs: number
  readonly isSuspect: (revision: Revision) => boolean
}

type ReadText = (path: string) => Promise<string>

const MAX_LINE_LENGTH = 300
const MAX_INPUTS = 8
const MAX_REVISIONS = 8
const INCIDENTAL_FIELD = /^metadata\.|^spec\.replicas$|\.resources\.requests/
const RESTART_FIELD = 'kubectl.kubernetes.io/restartedAt'
/** A bad edit of a nightly job takes a day to fail. */
const MAX_CHANGE_AGE_MS = 48 * 3_600_000
/** systemd's own messages about a failing unit, which are skipped, can outnumber the unit's. */
const SYSTEMD_LINES = 10

/** Never rejects: omits what cannot be read. */
export async function gatherEvidence(cause: Cause, readText: ReadText, lines = 5): Promise<Evidence> {
  const inputs = (cause.inputs ?? []).slice(0, MAX_INPUTS)
  const failedMs = cause.since ? Date.parse(cause.since) : Date.now()
  // Other causes may date from their object's creation, and an annotation can break an Ingress.
  const isProcess = ['Unit', 'Pod'].includes(cause.object.kind) || cause.reason === 'RepeatedFailures'
  const isSuspect = (revision: Revision): boolean => !isProcess || !isIncidental(revision, failedMs)
  const [log, ...changes] = await Promise.all([
    readLog(cause, readText, lines).catch(() => []),
    ...inputs.map((input) => readLastChange(input, { isSuspect, failedMs }, readText).catch(() => undefined)),
  ])
  const found = changes.filter((change) => change !== undefined)
  const [change] = found.sort(byLatestChange)
  if (change === undefined) return { log, change }
  const isOld = failedMs - Date.parse(change.time) > MAX_CHANGE_AGE_MS
  const isProven = cause.worksElsewhere === true && change.object.kind === cause.object.kind
  return { log, change: isOld || isProven ? { ...change, canUndo: false } : change }
}

/** Times are whole seconds. Within one, an edit or a deletion is the more likely cause than a creation. */
function byLatestChange(a: RecentChange, b: RecentChange): number {
  const isCreation = ({ action }: RecentChange): number => Number(action === 'Created')
  return Date.parse(b.time) - Date.parse(a.time) || isCreation(a) - isCreation(b)
}

async function readLog({ object, logPath }: Cause, readText: ReadText, count: number): Promise<string[]> {
  if (logPath === undefined || count === 0) return []
  const isUnit = object.kind === 'Unit'
  const text = await readText(`${logPath}&${isUnit ? `lines=${count + SYSTEMD_LINES}` : `tailLines=${count}`}`)
  const lines = text.split('\n').filter((line) => line.trim() !== '')
  return (isUnit ? lines.flatMap(unitMessage) : lines).slice(-count).map((line) => line.slice(0, MAX_LINE_LENGTH))
}

/** Skips the messages of systemd and of the agent's supervisor, which the cause already summarizes. */
function unitMessage(entry: string): string[] {
  const { MESSAGE, _PID, SYSLOG_IDENTIFIER } = JSON.parse(entry) as Readonly<Record<string, unknown>>
  return typeof MESSAGE === 'string' && _PID !== '1' && SYSLOG_IDENTIFIER !== 'flotilla' ? [MESSAGE] : []
}

async function readLastChange(
  object: ObjectRef,
  { isSuspect, failedMs }: Failure,
  readText: ReadText,
): Promise<RecentChange | undefined> {
  const path = `${objectPath(object)}/${REVISIONS}?limit=${MAX_REVISIONS}`
  const { revisions, undoTo } = JSON.parse(await readText(path)) as History
  const byUsers = revisions.filter(({ automatic }) => !automatic)
  const edits = byUsers.filter((each) => !isRestart(each))
  const revision = edits.find(isSuspect)
  if (revision === undefined) return undefined
  const { action, user, time, summary } = revision
  const change = { object, action, user, time, summary }
  // Undoing a revert would deploy the rejected version again.
  if (isRevert(revision, edits[edits.indexOf(revision) + 1])) return { ...change, canUndo: false }
  // The edit took effect before the restart, which may have pulled another image.
  const laterRestarts = byUsers.slice(0, byUsers.indexOf(revision)).filter(isRestart)
  if (laterRestarts.some((restart) => Date.parse(restart.time) <= failedMs)) return { ...change, canUndo: false }
  if (revision === byUsers[0]) return { ...change, canUndo: undoTo !== undefined }
  const target = revisions.find((each) => each.revision === revision.revision - 1 && each.restorable)
  return target ? { ...change, canUndo: true, undoTo: target.revision } : { ...change, canUndo: false }
}

/**
 * Only `flotilla undo` marks its revision; `apply --atomic` and other tools write the opposite of the previous change.
 * Repeating an edit after such a revert looks the same, which costs only the suggestion.
 */
function isRevert({ restored, changes }: Revision, previous: Revision | undefined): boolean {
  if (restored !== undefined) return true
  if (previous === undefined || previous.restored !== undefined) return false
  if (changes.length === 0 || changes.length !== previous.changes.length) return false
  return changes.every((change) => previous.changes.some((earlier) => isOpposite(change, earlier)))
}

function isOpposite(change: FieldChange, earlier: FieldChange): boolean {
  if (change.field !== earlier.field) return false
  const textOf = ({ lines }: FieldChange, sign: string) =>
    lines.flatMap((line) => (line.startsWith(sign) ? line.slice(1) : [])).join('\n')
  const [removed, added] = [textOf(change, '-'), textOf(change, '+')]
  // Long lines are shortened, which can hide their difference.
  return removed !== added && removed === textOf(earlier, '+') && added === textOf(earlier, '-')
}

/** A restart runs the same version with the same settings, so it has nothing to undo. */
function isRestart({ changes }: Revision): boolean {
  return changes.length > 0 && changes.every(({ field }) => field.endsWith(RESTART_FIELD))
}

/** The time alone does not clear an edit, because a condition keeps its time when only its reason changes. */
function isIncidental({ time, changes }: Revision, failedMs: number): boolean {
  const isIncidentalField = ({ field }: FieldChange) => INCIDENTAL_FIELD.test(field) || field.endsWith(RESTART_FIELD)
  return Date.parse(time) > failedMs && changes.length > 0 && changes.every(isIncidentalField)
}

export function formatUndoCommand({ object, undoTo }: RecentChange): string {
  const command = `flotilla undo ${formatRef(object)}`
  return undoTo === undefined ? command : `${command} --to ${undoTo}`
}

/** Inputs are of built-in kinds, which have a regular plural and, autoscalers included, a version v1. */
function objectPath({ kind, group, namespace, name }: ObjectRef): string {
  const plural = `${kind.toLowerCase().replace(/y$/, 'ie').replace(/s$/, 'se')}s`
  const scope = namespace === undefined ? '' : `/namespaces/${namespace}`
  return `${group ? `/apis/${group}` : '/api'}/v1${scope}/${plural}/${encodeURIComponent(name)}`
}
