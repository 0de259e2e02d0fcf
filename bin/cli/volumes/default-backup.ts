/** Chooses the backup of a restore that names none, from the records of the owner's copies. Pure. */
import { findSuddenlyEmpty } from '../../../crds/backup/empty-backups.ts'
import { backupTimeMs, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import {
  type Copy,
  findCurrent,
  generationOf,
  isAbandoned,
  isAvailable,
  isRolledBack,
  newestFirst,
} from '../../../lib/data-copies/copies.ts'

type Backup = Readonly<VolumeBackup>

export interface Choice {
  readonly backup: Backup
  /** Names another backup that the user may have meant. */
  readonly note?: string
}

/** Data that its owner has lost, or no longer uses although no user requested that. */
export interface Loss {
  readonly copy: Copy
  /** The backups that have this data, newest first. */
  readonly backups: readonly Backup[]
  /** Why later backups do not have it. */
  readonly cause: string
}

/** Takes the completed backups of one owner, newest first, and its copies. Undefined if there is no backup. */
export function chooseDefault(backups: readonly Backup[], copies: readonly Copy[]): Choice | undefined {
  const [newest] = backups
  if (newest === undefined) return undefined
  const loss = findLoss(backups, copies)
  const skipTo = (backup: Backup, cause: string): Choice => ({
    backup,
    note: `skipping the newest backup, because ${cause}: ${describe(newest)}`,
  })
  const backup = loss?.backups[0] ?? newest
  const withData = findDataBeforeUnrecordedLoss(backup, backups)
  if (withData) return skipTo(withData, 'the volume was recreated without its data')
  if (loss && backup !== newest) return skipTo(backup, loss.cause)
  if (loss?.backups.length === 0) return { backup, note: `the backup lacks the lost data, because ${loss.cause}` }

  const earlier = backups.find((other) => !haveSameLineage(other, newest))
  if (earlier === undefined || wasRequested(findCurrent(copies))) return { backup }
  return { backup, note: `the volume was recreated after an earlier backup: ${describe(earlier)}` }
}

/** Takes the same arguments as `chooseDefault`. */
export function findLoss(backups: readonly Backup[], copies: readonly Copy[]): Loss | undefined {
  // After several failovers, the first copy has the original data.
  const losses = listUnresolved(copies).map((copy) => ({
    copy,
    backups: withoutReplacedData(listBackupsBefore(copy, backups, copies), copy),
    cause: `it was taken after the workload had started without its data on ${copy.spec.machineName}`,
  }))
  if (losses.length > 0) return losses.find((loss) => loss.backups.length > 0) ?? losses[0]

  const copy = findCurrent(copies)
  if (copy && isRolledBack(copy)) {
    const detectedMs = Date.parse(copy.status?.report?.rollback?.detectionTime ?? '')
    const earlier = backups.filter((backup) => backupTimeMs(backup) < detectedMs)
    return { copy, backups: withoutReplacedData(earlier, copy), cause: 'it was taken after the disk was rolled back' }
  }
  if (copy === undefined || isAvailable(copy)) return undefined
  return { copy, backups: withoutReplacedData(backups, copy), cause: 'a restore or revert has replaced its data' }
}

/** Whether the copy's data goes back to a restore, revert, import or reset. */
export function wasRequested(copy: Copy | undefined): boolean {
  const operation = copy?.status?.lineage?.operation ?? ''
  return ['Restore', 'Revert', 'Import', 'Reset'].includes(operation)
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

/** The once current copies that were abandoned since the user last chose the data, oldest first. */
function listUnresolved(copies: readonly Copy[]): Copy[] {
  const firstGeneration = Math.max(1, ...copies.filter(wasRequested).map(generationOf))
  const unresolved = copies.filter((copy) => isAbandoned(copy, copies) && generationOf(copy) >= firstGeneration)
  return unresolved.sort(newestFirst).reverse()
}

/** The time decides for a backup whose copy has no record, such as one that a restored server has imported. */
function listBackupsBefore(abandoned: Copy, backups: readonly Backup[], copies: readonly Copy[]): Backup[] {
  const successors = copies.filter((copy) => generationOf(copy) > generationOf(abandoned))
  const abandonedMs = Date.parse(abandoned.status?.lastUsedTime ?? '')
  return backups.filter((backup) => {
    if (isOfLineage(backup, abandoned)) return true
    return !successors.some((copy) => isOfLineage(backup, copy)) && backupTimeMs(backup) <= abandonedMs
  })
}

/** Until a restored or reverted copy is backed up, the newest backup has the data that the user has rejected. */
function withoutReplacedData(backups: readonly Backup[], copy: Copy): readonly Backup[] {
  if (!wasRequested(copy)) return backups
  const currentSinceMs = Date.parse(copy.status?.origin?.time ?? '')
  const own = backups.filter((backup) => {
    const recorded = backup.status?.copy
    if (recorded === undefined || backupTimeMs(backup) > currentSinceMs) return true
    return recorded.name === copy.metadata.name || isOfLineage(backup, copy) || wasRestoredFrom(backup, copy)
  })
  return own.length > 0 ? own : backups
}

/** The backups of release 0.4.0 and earlier record no copy, so only the size shows that a new volume was empty. */
function findDataBeforeUnrecordedLoss(backup: Backup, backups: readonly Backup[]): Backup | undefined {
  const withData = findSuddenlyEmpty(backups).get(backup)
  if (withData === undefined || withData.status?.copy) return undefined
  return haveSameLineage(withData, backup) ? undefined : withData
}

function haveSameLineage({ status: a }: Backup, { status: b }: Backup): boolean {
  return a?.copy && b?.copy ? a.copy.lineage === b.copy.lineage : a?.series === b?.series
}

function describe({ status }: Backup): string {
  return `${status?.snapshotTime} (--snapshot ${status?.snapshotID})`
}
