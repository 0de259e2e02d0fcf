/** Creates the VolumeBackups that are due, and deletes old failed ones. */

import { sourceFor, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE } from '../../crds/unit/unit-conditions.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, isApiError, isNamespaceTerminating } from '../../lib/client/api-error.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { expectsBackups, firstDueMs, MAX_DELAY_MS, nextRunMs } from '../../lib/domain/backups/schedule.ts'
import { stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { draftBackup, dueAtMs, MAX_FAILED_KEPT, pauseBackoffEndMs } from './plan.ts'
import { chooseScheduledSubject, describeReplica } from './replicas.ts'
import {
  type Context,
  findCurrentCopy,
  findHistory,
  findPolicy,
  findSet,
  isActive,
  type SetMember,
  type Subject,
} from './subjects.ts'

const STATEFUL = 'stateful'
const AT_ONCE = 4

const byState = (unit: Readonly<Unit>): string | undefined => (stateDirectories(unit).length > 0 ? STATEFUL : undefined)

/** Starts one backup of each set that is due; its assignment adds the others. Returns when the next one is due. */
export async function scheduleBackups(context: Context, signal: AbortSignal): Promise<number> {
  const subjects: Subject[] = [...context.claims.list(), ...context.units.inGroup(byState, STATEFUL)]
  const covered = new Set<Subject>()
  const drafts: ReturnType<typeof draftBackup>[] = []
  let nextMs = Number.POSITIVE_INFINITY
  for (const subject of subjects) {
    const dueMs = findDueTime(subject, context)
    if (dueMs > Date.now()) {
      nextMs = Math.min(nextMs, dueMs)
      continue
    }
    const chosen = chooseScheduledSubject(subject, dueMs, context)
    const set = chosen && findSet(chosen, context)
    if (chosen === undefined || typeof set !== 'object') {
      // The assignment fails this backup with the reason, which the diagnosis then reports.
      if (isSkippedForLong(subject, dueMs, context))
        drafts.push(draftBackup((chosen ?? subject).metadata, String(dueMs)))
      continue
    }
    if (set.members.some((member) => covered.has(member.subject) || mustWait(member, context))) continue
    for (const member of set.members) covered.add(member.subject)
    drafts.push(draftBackup(chosen.metadata, String(dueMs)))
  }
  await forEachConcurrently(drafts, AT_ONCE, async (draft) => {
    await context.client.create(VolumeBackup, draft, { signal }).catch((error: unknown) => {
      if (!isApiError(error, 409) && !isNamespaceTerminating(error)) throw error
    })
  })
  await forEachConcurrently(subjects, AT_ONCE, (subject) => deleteOldFailures(subject, context, signal))
  return nextMs
}

function findDueTime(subject: Subject, context: Context): number {
  const { namespace, deletionTimestamp, creationTimestamp } = subject.metadata
  const policy = findPolicy(subject, context)
  if (!policy || deletionTimestamp) return Number.POSITIVE_INFINITY
  if (namespace === undefined && !expectsBackups(subject as Unit, policy)) return Number.POSITIVE_INFINITY
  const current = findCurrentCopy(sourceFor(subject.metadata), context)
  const dueMs = dueAtMs(policy, findHistory(subject, context), current)
  // A unit that has not started yet has no state directory.
  if (dueMs === 0 && namespace === undefined && !hasStarted(subject as Unit))
    return nextRunMs(policy.spec.schedule, Date.parse(creationTimestamp ?? ''), policy.spec.timeZone)
  return dueMs
}

/** Most obstacles pass, such as a move. One that lasts is recorded once, so that it does not delay the retry. */
function isSkippedForLong(subject: Subject, dueMs: number, context: Context): boolean {
  const policy = findPolicy(subject, context)
  const current = findCurrentCopy(sourceFor(subject.metadata), context)
  const [last] = findHistory(subject, context)
  if (policy === undefined || current === undefined || last?.status?.phase === 'Failed') return false
  return Date.now() >= Math.max(dueMs, firstDueMs(policy, current)) + MAX_DELAY_MS
}

/** The status of a service that only a timer or socket starts does not show its earlier runs. */
function hasStarted({ status }: Readonly<Unit>): boolean {
  const reason = findCondition(status?.conditions, ACTIVE)?.reason
  return status?.systemd?.activeState === 'active' || reason === 'Completed' || reason === 'Exited'
}

function mustWait(member: SetMember, context: Context): boolean {
  const history = findHistory(member.subject, context)
  const policy = findPolicy(member.subject, context)
  return history.some(isActive) || pauseBackoffEndMs(policy, history, describeReplica(member, context)) > Date.now()
}

async function deleteOldFailures(subject: Subject, context: Context, signal: AbortSignal): Promise<void> {
  const failed = findHistory(subject, context).filter(({ status }) => status?.phase === 'Failed')
  for (const { metadata, status } of failed.slice(MAX_FAILED_KEPT)) {
    // The field is cleared when the repository has recorded the rejection.
    if (status?.rejectedSnapshotIDs?.length) continue
    const { name, namespace = '' } = metadata
    await context.client.delete(VolumeBackup, name, { namespace, signal }).catch(ignoreApiError(404))
  }
}
