/** Recognizes the backups of a volume that has probably lost its data: they are suddenly empty, or have replaced files. */
import { isReplicaBackup } from '../../../crds/backup/replica-backups.ts'
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { ACCEPT_EMPTY } from '../../../crds/keys/backups.ts'

/** A database that starts on an empty volume creates some files, and the dump of an empty one has a header. */
export const NEARLY_EMPTY_RATIO = 0.05
/** A compacted log of no data is smaller. */
const HEADER_BYTES = 1_024

type Backup = Readonly<VolumeBackup>

export function isDump({ status }: Backup): boolean {
  return status?.method === 'Dump'
}

export function isEmptyComparedTo(backup: Backup, earlier: Backup): boolean {
  if (backup.metadata.annotations?.[ACCEPT_EMPTY] === 'true') return false
  return isNearlyEmpty(backup, earlier) || isReplaced(backup, earlier)
}

/** Whether an agent has found the files replaced since the earlier backup. */
export function isReplaced(backup: Backup, earlier: Backup): boolean {
  const replacedMs = Date.parse(backup.status?.replacedTime ?? '')
  return replacedMs > Date.parse(earlier.status?.snapshotTime ?? '') || hasNewerDatabaseID(backup, earlier)
}

/** The verdicts of release 0.5.0 have only this evidence. Size counts in another lineage, as after an import. */
function hasNewerDatabaseID(backup: Backup, earlier: Backup): boolean {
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
  return isNearlyEmpty(backup, earlier) ? 'is suddenly empty' : 'shows that the data was replaced'
}

/** An earlier backup of unknown size is assumed to have data. */
export function isNearlyEmpty(backup: Backup, earlier: Backup): boolean {
  const bytes = backup.status?.totalBytes
  if (bytes === undefined) return false
  const { totalBytes, bytesWithoutLogs = totalBytes } = earlier.status ?? {}
  const earlierBytes = bytes < HEADER_BYTES ? totalBytes : bytesWithoutLogs
  return earlierBytes === undefined ? bytes === 0 : bytes < earlierBytes * NEARLY_EMPTY_RATIO
}

/**
 * Takes the completed backups of one source, newest first, and maps each empty or replaced one to the last good backup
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
