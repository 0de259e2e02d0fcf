/** Chooses the backup of a restore that names none, from the records of the owner's copies. Pure. */
import { describeEmptiness, findSuddenlyEmpty, isNearlyEmpty } from '../../crds/backup/empty-backups.ts'
import { isReplicaBackup, replicaSeries } from '../../crds/backup/replica-backups.ts'
import { IMPORTED, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import {
  type Copy,
  findCurrent,
  generationOf,
  isAbandoned,
  isAvailable,
  isRolledBack,
  newestFirst,
} from '../data-copies/copies.ts'
import { formatBytes } from '../util/quantities.ts'
import { isOfLineage, listBackupsOfCopy, wasRestoredFrom } from './copy-backups.ts'

type Backup = Readonly<VolumeBackup>

export interface Choice {
  readonly backup: Backup
  /** Names another backup that the user may have meant. */
  readonly note?: string
  /** Set if the note explains why the newest backup was not chosen. */
  readonly skipsNewest?: true
  /** The last backup of an earlier fleet, if the chosen one may be of replicas that started empty in this fleet. */
  readonly ofEarlierFleet?: Backup
  /** The last backup of the previous database, if the chosen one has a newly initialized database. */
  readonly ofEarlierDatabase?: Backup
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
  const ownLoss = findLoss(backups, copies)
  // Within one series, the other replicas have continued after the loss of this one.
  const hasSurvived = isReplicaBackup(newest) && haveSameLineage(ownLoss?.backups[0] ?? newest, newest)
  const loss = hasSurvived ? undefined : ownLoss
  const skipTo = (backup: Backup, cause: string): Choice => ({
    backup,
    skipsNewest: true,
    note: `skipping the newest backup, because ${cause}: ${describeSnapshot(newest)}`,
  })
  const backup = loss?.backups[0] ?? newest
  const withData = findSuddenlyEmpty(backups).get(backup)
  const isEmptiedInPlace = withData !== undefined && haveSameLineage(withData, backup)
  const isRecreatedEmpty = withData !== undefined && !isEmptiedInPlace && !hasRequestedData(backup, copies)
  if (isRecreatedEmpty && isNearlyEmpty(backup, withData))
    return skipTo(withData, 'the volume was recreated without its data')
  // A new database of some size may be the result of a loss or of a migration, so only the user can choose.
  const isNewDatabase = (isEmptiedInPlace || isRecreatedEmpty) && !isNearlyEmpty(backup, withData)
  const alternative = isNewDatabase ? { ofEarlierDatabase: withData } : {}
  if (loss && backup !== newest) return { ...skipTo(backup, loss.cause), ...alternative }
  if (loss?.backups.length === 0) return { backup, note: `the backup lacks the lost data, because ${loss.cause}` }
  // A volume may also shrink on purpose.
  if (isEmptiedInPlace || isNewDatabase) {
    const emptiness = describeEmptiness(backup, withData)
    const note = `the backup ${emptiness}, and an earlier backup has the previous data: ${describeSnapshot(withData)}`
    return { backup, note, ...alternative }
  }
  return chooseNewest(newest, backups, copies)
}

/** Mentions the last backup of an earlier volume, unless the user has replaced that volume. */
function chooseNewest(backup: Backup, backups: readonly Backup[], copies: readonly Copy[]): Choice {
  const earlier = backups.find((other) => !haveSameLineage(other, backup))
  if (earlier === undefined || wasRequested(findCurrent(copies))) return { backup }
  const note = `the volume was recreated after an earlier backup: ${describeSnapshot(earlier)}`
  const isNewFleet = isReplicaBackup(backup) && isImported(earlier) && !isImported(backup)
  return isNewFleet ? { backup, note, ofEarlierFleet: earlier } : { backup, note }
}

function isImported({ metadata }: Backup): boolean {
  return metadata.annotations?.[IMPORTED] !== undefined
}

/** Takes the same arguments as `chooseDefault`. */
export function findLoss(backups: readonly Backup[], copies: readonly Copy[]): Loss | undefined {
  // After several failovers, the first copy has the original data.
  const losses = listUnresolved(copies).map((copy) => ({
    copy,
    backups: listBackupsOfCopy(copy, backups),
    cause: `it was taken after the workload had started without its data on ${copy.spec.machineName}`,
  }))
  if (losses.length > 0) return losses.find((loss) => loss.backups.length > 0) ?? losses[0]

  const copy = findCurrent(copies)
  if (copy && isRolledBack(copy))
    return { copy, backups: listBackupsOfCopy(copy, backups), cause: 'it was taken after the disk was rolled back' }
  if (copy === undefined || isAvailable(copy)) return undefined
  return { copy, backups: listBackupsOfCopy(copy, backups), cause: 'a restore or revert has replaced its data' }
}

/** Whether the copy's data goes back to a restore, revert, import or reset. */
export function wasRequested(copy: Copy | undefined): boolean {
  const operation = copy?.status?.lineage?.operation ?? ''
  return ['Restore', 'Revert', 'Import', 'Reset'].includes(operation)
}

function hasRequestedData(backup: Backup, copies: readonly Copy[]): boolean {
  return copies.filter(wasRequested).some((copy) => isOfLineage(backup, copy) || wasRestoredFrom(backup, copy))
}

/** The once current copies that were abandoned since the user last chose the data, oldest first. */
function listUnresolved(copies: readonly Copy[]): Copy[] {
  const firstGeneration = Math.max(1, ...copies.filter(wasRequested).map(generationOf))
  const unresolved = copies.filter((copy) => isAbandoned(copy, copies) && generationOf(copy) >= firstGeneration)
  return unresolved.sort(newestFirst).reverse()
}

/** The backups of release 0.4.0 and earlier record no copy. Declaring replicas continues the fleet's own lineages. */
function haveSameLineage(one: Backup, other: Backup): boolean {
  const series = [one, other].flatMap((backup) => replicaSeries(backup) ?? [])
  if (series.length === 2) return series[0] === series[1]
  if (series.length === 1) return isImported(one) === isImported(other)
  const [a, b] = [one.status, other.status]
  return a?.copy && b?.copy ? a.copy.lineage === b.copy.lineage : a?.series === b?.series
}

/** Undefined unless the chosen backup has a newly initialized database. */
export function describeDatabaseChoice({ backup, ofEarlierDatabase }: Choice): string | undefined {
  if (ofEarlierDatabase === undefined) return undefined
  const previous = `the previous database's last: ${describeSnapshot(ofEarlierDatabase)}`
  return `its database was newly initialized, so choose a backup; ${previous}; the new one's: ${describeSnapshot(backup)}`
}

export function describeSnapshot({ status }: Backup): string {
  const size = status?.totalBytes === undefined ? '' : `${formatBytes(status.totalBytes)} at `
  return `${size}${status?.snapshotTime} (--snapshot ${status?.snapshotID})`
}
