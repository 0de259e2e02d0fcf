/**
 * Reads the log lines and the change behind a cause. Clients do this with their own credentials, so the API server
 * authorizes it like any other read. Runs in browsers too.
 */
import { type History, REVISIONS } from '../history/api.ts'
import type { Cause, ObjectRef } from './report.ts'

export interface RecentChange {
  readonly object: ObjectRef
  readonly action: 'Created' | 'Edited' | 'Deleted'
  readonly user: string | undefined
  readonly time: string
  /** The changed fields; empty for a creation or a deletion. */
  readonly summary: string
  /** False also for a change that is too old to be the likely cause. */
  readonly canUndo: boolean
}

export interface Evidence {
  /** As the program wrote them: escape them for display. */
  readonly log: readonly string[]
  /** The latest change that a user made to the cause's inputs. */
  readonly change?: RecentChange | undefined
}

type ReadText = (path: string) => Promise<string>

const MAX_LINE_LENGTH = 300
const MAX_INPUTS = 8
/** A bad edit of a nightly job takes a day to fail. */
const MAX_CHANGE_AGE_MS = 48 * 3_600_000
/** systemd's own messages about a failing unit, which are skipped, can outnumber the unit's. */
const SYSTEMD_LINES = 10

/** Never rejects: omits what cannot be read. */
export async function gatherEvidence(cause: Cause, readText: ReadText, lines = 5): Promise<Evidence> {
  const inputs = (cause.inputs ?? []).slice(0, MAX_INPUTS)
  const [log, ...changes] = await Promise.all([
    readLog(cause, readText, lines).catch(() => []),
    ...inputs.map((input) => readLastChange(input, readText).catch(() => undefined)),
  ])
  const found = changes.filter((change) => change !== undefined)
  const [change] = found.sort((a, b) => Date.parse(b.time) - Date.parse(a.time))
  const failedMs = cause.since ? Date.parse(cause.since) : Date.now()
  const isOld = change !== undefined && failedMs - Date.parse(change.time) > MAX_CHANGE_AGE_MS
  return { log, change: isOld ? { ...change, canUndo: false } : change }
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

async function readLastChange(object: ObjectRef, readText: ReadText): Promise<RecentChange | undefined> {
  const { revisions, undoTo } = JSON.parse(await readText(`${objectPath(object)}/${REVISIONS}?limit=3`)) as History
  const revision = revisions.find(({ automatic }) => !automatic)
  if (revision === undefined) return undefined
  const { action, user, time, summary } = revision
  return { object, action, user, time, summary, canUndo: undoTo !== undefined }
}

/** Inputs are of built-in kinds, which have a regular plural and, autoscalers included, a version v1. */
function objectPath({ kind, group, namespace, name }: ObjectRef): string {
  const plural = `${kind.toLowerCase().replace(/y$/, 'ie').replace(/s$/, 'se')}s`
  const scope = namespace === undefined ? '' : `/namespaces/${namespace}`
  return `${group ? `/apis/${group}` : '/api'}/v1${scope}/${plural}/${encodeURIComponent(name)}`
}
