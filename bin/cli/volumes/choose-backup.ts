/** Chooses the backups of a restore. Pure. */

import {
  type BackupSource,
  backupTimeMs,
  completedBackups,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { findSetMember, setSources } from '../../../lib/domain/backups/backup-set.ts'
import {
  type Choice,
  chooseDefaultBackup,
  describeRequiredChoice,
  describeSnapshot,
} from '../../../lib/domain/backups/default-backup.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'

type Backup = Readonly<VolumeBackup>

export interface BackupQuery {
  readonly atMs?: number | undefined
  /** A full ID, or the start of one. */
  readonly snapshot?: string | undefined
  /** The source's copies, which decide if neither a time nor an ID is given. */
  readonly copies?: readonly Copy[] | undefined
}

/** The backups may not have been read from the repository yet. */
export class BackupNotFoundError extends Error {}

export function chooseBackup(all: readonly Backup[], source: BackupSource, query: BackupQuery): Choice {
  const { atMs, snapshot, copies = [] } = query
  const key = sourceKey(source)
  const backups = completedBackups(all, source)
  const byDefault = chooseDefaultBackup(backups, copies)
  if (byDefault === undefined)
    throw new BackupNotFoundError(`${key} has no backup; "flotilla volume list" shows those that have one`)
  if (snapshot !== undefined) return { backup: findBySnapshot(backups, snapshot.toLowerCase(), key) }
  if (atMs === undefined) return requireUnambiguous(byDefault, key)
  const backup = backups.find((one) => backupTimeMs(one) <= atMs)
  if (backup) return { backup }
  throw new BackupNotFoundError(
    `${key} has no backup that old; the oldest is from ${backups.at(-1)?.status?.snapshotTime}`,
  )
}

function requireUnambiguous(choice: Choice, key: string): Choice {
  const requiredChoice = describeRequiredChoice(choice)
  if (requiredChoice) throw new Error(`${key}: ${requiredChoice}`)
  if (choice.ofEarlierFleet === undefined) return choice
  throw new Error(
    `${key} started empty in this fleet, so choose a backup; the earlier fleet's last: ${describeSnapshot(choice.ofEarlierFleet)}; this fleet's newest: ${describeSnapshot(choice.backup)}`,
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
