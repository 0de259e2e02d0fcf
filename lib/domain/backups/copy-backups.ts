/** Finds the backups that can replace a copy of data, for restores, the diagnosis and retention. Pure. */

import { isReplicaBackup } from '../../../crds/backup/replica-backups.ts'
import { backupTimeMs, completedBackups, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { type Copy, isKept, isRolledBack } from '../data-copies/copies.ts'
import { findSuddenlyEmpty } from './empty-backups.ts'

type Backup = Readonly<VolumeBackup>

/** The time of a backup is rounded down to a second. */
const ROUNDING_MS = 1_000

/**
 * The completed backups of the copy's data or, if there are none, of the data before it. Newest first, and without those
 * that follow an unaccepted rollback.
 */
export function listBackupsOfCopy(copy: Copy, backups: readonly Backup[]): Backup[] {
  const detectionTime = copy.status?.report?.rollback?.detectionTime
  const intact = completedBackups(backups, copy.spec.owner).filter(
    (backup) => !isRolledBack(copy) || isTakenBefore(backup, detectionTime),
  )
  const own = intact.filter((backup) => hasDataOf(backup, copy))
  return own.length > 0 ? own : intact.filter((backup) => precedesLastUse(backup, copy))
}

/** Takes completed backups of one source, newest first, and skips those that are suddenly empty. */
export function findLastWithData(backups: readonly Backup[]): Backup | undefined {
  const empty = findSuddenlyEmpty(backups)
  return backups.find((backup) => !empty.has(backup))
}

/** Whether the backup was taken of this copy, or of one that a move connects with it. */
export function isOfLineage(backup: Backup, copy: Copy | undefined): boolean {
  const lineage = backup.status?.copy?.lineage
  return lineage !== undefined && lineage === copy?.status?.lineage?.id
}

/** Whether the copy's data goes back to a restore of this backup. */
export function wasRestoredFrom(backup: Backup, copy: Copy | undefined): boolean {
  return Date.parse(copy?.status?.lineage?.backupTime ?? '') === backupTimeMs(backup)
}

/** Whether the backup is known to be of other data than the current copy's, such as the data before an import. */
export function isOfReplacedData(backup: Backup, current: Copy | undefined): boolean {
  const { lineage, origin } = current?.status ?? {}
  if (lineage === undefined || wasRestoredFrom(backup, current)) return false
  if (isReplicaBackup(backup)) return isOfReplacedReplicas(backup, current)
  if (backup.status?.copy?.lineage) return !isOfLineage(backup, current)
  // A backup of release 0.4.0 records no copy, so the time decides, unless the origin may have kept the data.
  if (origin === undefined || ['Creation', 'Move', 'Recovery'].includes(origin.operation)) return false
  const startMs = Date.parse(backup.status?.startTime ?? '') || backupTimeMs(backup)
  return startMs + ROUNDING_MS <= Date.parse(origin.time)
}

/** Each replica has a lineage of its own, and gets the same data again after a reset. */
function isOfReplacedReplicas(backup: Backup, current: Copy | undefined): boolean {
  const origin = current?.status?.origin
  return ['Restore', 'Revert', 'Import'].includes(origin?.operation ?? '') && isTakenBefore(backup, origin?.time)
}

/** Whether the copy's disk was rolled back, but still has later writes than the backup. */
export function isDiskNewer(copy: Copy, backup: Backup): boolean {
  return isRolledBack(copy) && Date.parse(copy.status?.report?.rollback?.dataTime ?? '') > backupTimeMs(backup)
}

function hasDataOf(backup: Backup, copy: Copy): boolean {
  const { lastUsedTime, origin } = copy.status ?? {}
  const recorded = backup.status?.copy
  if (isReplicaBackup(backup)) return precedesLastUse(backup, copy)
  // A reverted copy has a new lineage, but the same name.
  if (isOfLineage(backup, copy) || wasRestoredFrom(backup, copy) || recorded?.name === copy.metadata.name) return true
  // The time decides if the lineage has no record, as after a restore of the server.
  if (recorded?.lineage) return backupTimeMs(backup) > Date.parse(origin?.time ?? '') && precedesLastUse(backup, copy)
  if (!isKept(copy)) return true
  // A backup of release 0.4.0 names only its machine, which differs after a move.
  const isTooLate = lastUsedTime !== undefined && !precedesLastUse(backup, copy)
  return !isTooLate && (backup.status?.machineName === copy.spec.machineName || origin?.operation === 'Move')
}

function precedesLastUse(backup: Backup, copy: Copy): boolean {
  return !isKept(copy) || isTakenBefore(backup, copy.status?.lastUsedTime)
}

function isTakenBefore(backup: Backup, time: string | undefined): boolean {
  return backupTimeMs(backup) + ROUNDING_MS <= Date.parse(time ?? '')
}
