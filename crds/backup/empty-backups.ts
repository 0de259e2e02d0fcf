/** Recognizes backups that are suddenly empty, which usually means that the volume has lost its data. */
import { isReplicaBackup } from './replica-backups.ts'
import type { VolumeBackup } from './volume-backup.ts'

/** Set to "true" on a VolumeBackup whose size is intended. Later backups are then compared with that one. */
export const ACCEPT_EMPTY = 'flotilla.dev/accept-empty'

/** A database that starts on an empty volume creates some files, and the dump of an empty one has a header. */
const NEARLY_EMPTY_RATIO = 0.05

type Backup = Readonly<VolumeBackup>

export function isDump({ status }: Backup): boolean {
  return status?.method === 'Dump'
}

export function isEmptyComparedTo(backup: Backup, earlier: Backup): boolean {
  if (backup.metadata.annotations?.[ACCEPT_EMPTY] === 'true') return false
  return isNearlyEmpty(backup, earlier) || isReinitialized(backup, earlier)
}

/**
 * Whether a new database has replaced the earlier one, as also happens in a major upgrade. It may soon outgrow the lost
 * one, so its size counts only in another lineage, which an import or a restore starts.
 */
function isReinitialized(backup: Backup, earlier: Backup): boolean {
  const [after, before] = [backup.status, earlier.status]
  if (!after?.databaseID || !before?.databaseID) return false
  // The high bits are the time of `initdb`, so a restored database has a lower ID than the one that had replaced it.
  const isNewer = Number(after.databaseID) > Number(before.databaseID)
  if (!isNewer) return false
  // Each replica has a lineage of its own.
  const isInPlace = isReplicaBackup(backup) || after.copy?.lineage === before.copy?.lineage
  return isInPlace || (after.totalBytes ?? 0) < (before.totalBytes ?? 0)
}

/** Completes the sentence "the backup ..." for an entry of `findSuddenlyEmpty`. */
export function describeEmptiness(backup: Backup, earlier: Backup): string {
  return isNearlyEmpty(backup, earlier) ? 'is suddenly empty' : 'has a newly initialized database'
}

/** An earlier backup of unknown size is assumed to have data. */
export function isNearlyEmpty(backup: Backup, earlier: Backup): boolean {
  const bytes = backup.status?.totalBytes
  if (bytes === undefined) return false
  const earlierBytes = earlier.status?.totalBytes
  return earlierBytes === undefined ? bytes === 0 : bytes < earlierBytes * NEARLY_EMPTY_RATIO
}

/**
 * Takes the completed backups of one source, newest first, and maps each suddenly empty one to the last backup with data
 * before it. Sizes are compared across series, but not between dumps and files.
 */
export function findSuddenlyEmpty(backups: readonly Backup[]): Map<Backup, Backup> {
  const found = new Map<Backup, Backup>()
  const lastWithData: { dump?: Backup; files?: Backup } = {}
  for (const backup of backups.toReversed()) {
    const format = isDump(backup) ? 'dump' : 'files'
    const earlier = lastWithData[format]
    if (earlier && isEmptyComparedTo(backup, earlier)) found.set(backup, earlier)
    else lastWithData[format] = backup
  }
  return found
}

export function acceptEmptyCommand({ metadata }: Backup): string {
  return `kubectl annotate volumebackup ${metadata.name} -n ${metadata.namespace} ${ACCEPT_EMPTY}=true`
}
