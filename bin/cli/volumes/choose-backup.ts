/** Chooses the backups of a restore. Pure. */

import { findSetMember, setSources } from '../../../crds/backup/backup-set.ts'
import { findSuddenlyEmpty } from '../../../crds/backup/empty-backups.ts'
import {
  type BackupSource,
  backupTimeMs,
  completedBackups,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'

type Backup = Readonly<VolumeBackup>

/** The size of a database varies a little between backups. */
const NOTABLE_SIZE_RATIO = 1.1

export interface BackupQuery {
  readonly atMs?: number | undefined
  /** A full ID, or the start of one. */
  readonly snapshot?: string | undefined
}

export interface Choice {
  readonly backup: Backup
  /** Names another backup that the user may have meant. */
  readonly note?: string
}

/** The backups may not have been read from the repository yet. */
export class BackupNotFoundError extends Error {}

export function chooseBackup(all: readonly Backup[], source: BackupSource, { atMs, snapshot }: BackupQuery): Choice {
  const key = sourceKey(source)
  const backups = completedBackups(all, source)
  const [newest] = backups
  if (newest === undefined)
    throw new BackupNotFoundError(`${key} has no backup; "flotilla volume list" shows those that have one`)
  if (snapshot !== undefined) return { backup: findBySnapshot(backups, snapshot.toLowerCase(), key) }
  if (atMs === undefined) return chooseDefault(newest, backups)
  const backup = backups.find((one) => backupTimeMs(one) <= atMs)
  if (backup) return { backup }
  throw new BackupNotFoundError(
    `${key} has no backup that old; the oldest is from ${backups.at(-1)?.status?.snapshotTime}`,
  )
}

function findBySnapshot(backups: readonly Backup[], wanted: string, key: string): Backup {
  const listing = `"flotilla volume list ${key}" shows the IDs`
  if (!/^[0-9a-f]+$/.test(wanted)) throw new Error(`"${wanted}" is not a snapshot ID; ${listing}`)
  const [match, other] = backups.filter(({ status }) => {
    const id = status?.snapshotID
    return id !== undefined && (id.startsWith(wanted) || wanted.startsWith(id))
  })
  if (match === undefined) throw new BackupNotFoundError(`${key} has no completed backup ${wanted}; ${listing}`)
  if (other) throw new Error(`several snapshots start with ${wanted}; ${listing}`)
  return match
}

/** The newest, unless it is of a volume that was recreated and is still empty. A volume may also shrink on purpose. */
function chooseDefault(newest: Backup, backups: readonly Backup[]): Choice {
  const isOfEarlierVolume = ({ status }: Backup): boolean => status?.series !== newest.status?.series
  const lastWithData = findSuddenlyEmpty(backups).get(newest)
  if (lastWithData && isOfEarlierVolume(lastWithData)) {
    const note = `skipping the newest backup, because the volume was recreated without its data: ${describe(newest)}`
    return { backup: lastWithData, note }
  }
  const earlier = lastWithData ?? backups.find(isOfEarlierVolume)
  if (earlier && sizeBytes(earlier) > NOTABLE_SIZE_RATIO * sizeBytes(newest))
    return { backup: newest, note: `an earlier backup has more data: ${describe(earlier)}` }
  return { backup: newest }
}

function sizeBytes({ status }: Backup): number {
  return status?.totalBytes ?? 0
}

function describe(backup: Backup): string {
  const { snapshotTime, snapshotID } = backup.status ?? {}
  return `${formatBytes(sizeBytes(backup))} at ${snapshotTime} (--snapshot ${snapshotID})`
}

/** The backups that were taken at the same instant, starting with this one. Throws if one is missing. */
export function findSet(all: readonly Backup[], backup: Backup): Backup[] {
  const [, ...otherSources] = setSources(sourceOf(backup), backup)
  const findMember = (source: BackupSource): Backup => {
    const member = findSetMember(completedBackups(all, source), backup)
    if (member) return member
    throw new BackupNotFoundError(
      `the backup of pvc/${source.name} from the same instant is missing; choose another backup, or restore only this claim with --as NAME`,
    )
  }
  return [backup, ...otherSources.map(findMember)]
}
