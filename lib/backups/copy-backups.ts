/** Finds the backups that can replace a copy of data. The diagnosis offers them, and retention keeps them. Pure. */
import { findSuddenlyEmpty } from '../../crds/backup/empty-backups.ts'
import { backupTimeMs, completedBackups, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { type Copy, isRolledBack } from '../data-copies/copies.ts'

type Backup = Readonly<VolumeBackup>

/** The completed backups of the copy's lineage, newest first, without those that follow an unaccepted rollback. */
export function listBackupsOfCopy(copy: Copy, backups: readonly Backup[]): Backup[] {
  const own = completedBackups(backups, copy.spec.owner).filter((backup) => isOfLineage(backup, copy))
  if (!isRolledBack(copy)) return own
  const detectionMs = Date.parse(copy.status?.report?.rollback?.detectionTime ?? '')
  // The time of a backup is rounded down to a second.
  return own.filter((backup) => backupTimeMs(backup) + 1_000 <= detectionMs)
}

/** Takes completed backups of one source, newest first, and skips those that are suddenly empty. */
export function findLastWithData(backups: readonly Backup[]): Backup | undefined {
  const empty = findSuddenlyEmpty(backups)
  return backups.find((backup) => !empty.has(backup))
}

function isOfLineage(backup: Backup, { spec, status = {} }: Copy): boolean {
  const { lineage, lastUsedTime, origin } = status
  const timeMs = backupTimeMs(backup)
  // A restored backup is the beginning of the lineage.
  if (timeMs === Date.parse(lineage?.backupTime ?? '')) return true
  if (backup.status?.copy?.lineage) return backup.status.copy.lineage === lineage?.id
  // A backup of release 0.4.0 names only its machine, which differs after a move.
  const isTooLate = lastUsedTime !== undefined && timeMs > Date.parse(lastUsedTime)
  return !isTooLate && (backup.status?.machineName === spec.machineName || origin?.operation === 'Move')
}
