/** Queries on the recorded copies of data, shared by the controllers, the diagnosis and the clients. Pure. */
import { sourceKey } from '../../../crds/backup/source-key.ts'
import type { BackupSource } from '../../../crds/backup/volume-backup.ts'
import type { CopyStatus, DataCopy } from '../../../crds/machine/data-copy.ts'

export type Copy = Readonly<DataCopy>

/** `pvc/NAMESPACE/NAME` or `unit/NAME`. Also an index function for informers. */
export function ownerKey({ spec }: Copy): string {
  return sourceKey(spec.owner)
}

/** An index function for informers. */
export function machineOfCopy({ spec }: Copy): string {
  return spec.machineName
}

/** 0 for a copy that is not known to have been current. */
export function generationOf({ status }: Copy): number {
  return status?.generation ?? 0
}

/** 0 if it is unknown. */
export function lastUsedMs({ status }: Copy): number {
  return Date.parse(status?.lastUsedTime ?? '') || 0
}

/** Sorts the most recently current copy first. */
export function newestFirst(a: Copy, b: Copy): number {
  const byAge = generationOf(b) - generationOf(a) || lastUsedMs(b) - lastUsedMs(a)
  return byAge || a.metadata.name.localeCompare(b.metadata.name)
}

/** Newest first. */
export function copiesOf(copies: readonly Copy[], owner: BackupSource): Copy[] {
  return copies.filter((copy) => ownerKey(copy) === sourceKey(owner)).sort(newestFirst)
}

/** Takes the copies of one owner. A new current copy is recorded first, so two can briefly have that role. */
export function findCurrent(copies: readonly Copy[]): Copy | undefined {
  return copies.filter(({ status }) => status?.role === 'Current').sort(newestFirst)[0]
}

export function isKept({ status }: Copy): boolean {
  return status?.role === 'Kept'
}

/** Undefined for a copy that does not expire. The machine's date applies, unless the user keeps the copy longer. */
export function expiryTime({ spec, status }: Copy): string | undefined {
  if (!status?.keepUntil) return undefined
  const reported = status.report?.keepUntil
  if (reported === undefined) return spec.keepUntil ?? status.keepUntil
  return Date.parse(spec.keepUntil ?? '') > Date.parse(reported) ? spec.keepUntil : reported
}

/** Whether the copy is kept only so that the deletion of its claim can be undone, and is no problem. */
export function isDeleted({ status }: Copy): boolean {
  const wasDeleted = status?.reason === 'OwnerDeleted' || status?.reason === 'DeletedInUse'
  return status?.role === 'Kept' && wasDeleted && status.keepUntil !== undefined
}

/** Whether the user has deleted the copy's claim while no pod used it, so that nothing needs to mention the copy. */
export function isDeletedUnused(copy: Copy): boolean {
  return isDeleted(copy) && copy.status?.reason === 'OwnerDeleted'
}

/** Whether the machine has used the copy later than the server knows, as after a restore of the server. */
export function isUnknownData(copy: Copy): boolean {
  const { reason, report } = copy.status ?? {}
  if (!isKept(copy) || copy.spec.discard === 'Force') return false
  if (copy.spec.owner.kind !== 'Unit') return reason === 'LeftBehind'
  return reason === 'OwnerDeleted' && (report?.generation ?? 0) > generationOf(copy)
}

/** Includes a record that has no role yet. */
export function mayBeUnknownData(copy: Copy): boolean {
  return copy.status?.role === undefined || isUnknownData(copy)
}

/** Whether a ready machine has the data. */
export function isAvailable({ status }: Copy): boolean {
  const reported = status?.report?.state ?? 'Present'
  return status?.state === 'Present' && reported === 'Present' && status.role !== 'Discarded'
}

/** Whether a new report was requested, and the machine has not written it yet. */
export function isAwaitingCheck({ status }: Copy): boolean {
  return status?.checkID !== undefined && status.checkID !== status.report?.checkID
}

/** Whether the directory or its machine is gone. A copy on a machine that is merely not ready is not lost. */
export function isLost({ status }: Copy): boolean {
  return status?.state === 'Missing' || status?.state === 'MachineRemoved'
}

/** Whether the copy is missing only because its disk is not mounted. */
export function isDiskAbsent({ status }: Copy): boolean {
  return status?.state === 'Missing' && status.report?.isDiskAbsent === true
}

/** Whether the machine knows of a transfer or failover that the record lacks, as after a restore of the server. */
export function isDisowned(copy: Copy): boolean {
  const { suffix, isSuperseded = false, generation = 0 } = copy.status?.report ?? {}
  return suffix !== undefined || (isSuperseded && generation >= generationOf(copy))
}

/** Whether the copy's disk has returned to an earlier state, and the user has not accepted that. */
export function isRolledBack({ spec, status }: Copy): boolean {
  const rollback = status?.report?.rollback
  return rollback !== undefined && rollback.detectionTime !== spec.acceptedRollback
}

/**
 * Whether the owner has continued, or would start, without this copy although no transfer has replaced it. Of a claim
 * that is recreated again and again, only the first and the latest loss count, so that the others can expire.
 */
export function isAbandoned(copy: Copy, copies: readonly Copy[]): boolean {
  if (isUnknownData(copy)) return true
  if (!isUnresolved(copy, 'LeftBehind') && !isUnresolved(copy, 'DeletedInUse')) return false
  if (!copies.some(({ status }) => status?.role === 'Current')) return false
  if (copy.status?.reason === 'LeftBehind') return true
  const compare = (other: Copy): number =>
    isUnresolved(other, 'DeletedInUse') ? lastUsedMs(other) - lastUsedMs(copy) : 0
  return !copies.some((other) => compare(other) < 0) || !copies.some((other) => compare(other) > 0)
}

function isUnresolved(copy: Copy, reason: CopyStatus['reason']): boolean {
  return isKept(copy) && copy.status?.reason === reason && copy.spec.discard !== 'Force'
}

/** Whether a transfer has replaced the copy without being able to stop its workload. */
export function wasReplacedUnreachable(copy: Copy): boolean {
  const { reason, replacedBy, unreachableTime } = copy.status ?? {}
  return isKept(copy) && reason === 'Replaced' && replacedBy !== undefined && unreachableTime !== undefined
}

/** Whether such a copy was written to. A report from an earlier outage does not apply. */
export function hasLateWrites(copy: Copy): boolean {
  const { report, unreachableTime = '' } = copy.status ?? {}
  return wasReplacedUnreachable(copy) && Date.parse(report?.lateWriteTime ?? '') >= Date.parse(unreachableTime)
}

/** Whether the user has yet to choose between the copy's late writes and the current data. */
export function isDiverged(copy: Copy): boolean {
  return hasLateWrites(copy) && copy.spec.discard !== 'Force' && (!isLost(copy) || isDiskAbsent(copy))
}

export interface CopyProblem {
  /** `Lost`, `Unreachable` and `RolledBack` concern the current copy, and the others a kept one. */
  readonly kind: 'Lost' | 'Unreachable' | 'RolledBack' | 'Abandoned' | 'Diverged'
  readonly copy: Copy
}

/** Why the owner of these copies may not be using its newest data. */
export function findCopyProblems(copies: readonly Copy[]): CopyProblem[] {
  const problems: CopyProblem[] = []
  const current = findCurrent(copies)
  if (current && isLost(current)) problems.push({ kind: 'Lost', copy: current })
  else if (current?.status?.state === 'Unreachable') problems.push({ kind: 'Unreachable', copy: current })
  else if (current && isRolledBack(current)) problems.push({ kind: 'RolledBack', copy: current })
  for (const copy of copies.toSorted(newestFirst)) {
    if (isAbandoned(copy, copies)) problems.push({ kind: 'Abandoned', copy })
    if (isDiverged(copy)) problems.push({ kind: 'Diverged', copy })
  }
  return problems
}

/**
 * The newest available copy that was used after `backupTime`, or at all if there is no backup. Data that a restore,
 * import, revert or reset has replaced is ignored, because the user has rejected it.
 */
export function findNewerCopy(copies: readonly Copy[], backupTime: string | undefined): Copy | undefined {
  return copies
    .filter((copy) => isKept(copy) && isAvailable(copy) && !copy.spec.discard && copy.status?.reason !== 'Replaced')
    .filter((copy) => backupTime === undefined || mayBeNewerThan(copy, backupTime))
    .sort(newestFirst)[0]
}

/** Also true if it is unknown when the copy was last used. */
export function mayBeNewerThan({ status }: Copy, time: string): boolean {
  return status?.lastUsedTime === undefined || Date.parse(status.lastUsedTime) > Date.parse(time)
}

/** The command that makes a kept copy current. */
export function formatRevertCommand(copy: Copy): string {
  return `flotilla volume revert ${ownerKey(copy)} --copy ${copy.metadata.name}`
}

/** The command that deletes a kept copy, even if no other copy has its data. */
export function formatDiscardCommand(copy: Copy): string {
  return `flotilla volume discard ${ownerKey(copy)} --copy ${copy.metadata.name}`
}
