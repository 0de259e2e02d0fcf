/** Chooses the backup of a restore that names none, from the records of the owner's copies. Pure. */

import { isReplicaBackup, replicaSeries } from '../../../crds/backup/replica-backups.ts'
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import { formatBytes } from '../../util/quantities.ts'
import {
  type Copy,
  findCurrent,
  generationOf,
  isAbandoned,
  isAvailable,
  isRolledBack,
  newestFirst,
} from '../data-copies/copies.ts'
import { isOfLineage, listBackupsOfCopy, wasRestoredFrom } from './copy-backups.ts'
import { describeEmptiness, findSuddenlyEmpty, isNearlyEmpty } from './empty-backups.ts'

type Backup = Readonly<VolumeBackup>

export interface Choice {
  readonly backup: Backup
  /** Names another backup that the user may have meant. */
  readonly note?: string
  /** Set if the note explains why the newest backup was not chosen. */
  readonly skipsNewest?: true
  /** The last backup of an earlier fleet, if the chosen one may be of replicas that started empty in this fleet. */
  readonly ofEarlierFleet?: Backup
  /** Set if the chosen backup is empty or has replaced data, so that the user has to choose. */
  readonly lastGood?: Backup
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
export function chooseDefaultBackup(backups: readonly Backup[], copies: readonly Copy[]): Choice | undefined {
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
  const lastGood = findLastGood(backup, backups, copies)
  if (lastGood && !haveSameLineage(lastGood, backup) && isNearlyEmpty(backup, lastGood))
    return skipTo(lastGood, 'the volume was recreated without its data')
  // Other new data may be the result of a loss or of a migration, so only the user can choose.
  const alternative = lastGood ? { lastGood } : {}
  if (loss && backup !== newest) return { ...skipTo(backup, loss.cause), ...alternative }
  if (lastGood) return { backup, lastGood, note: describeLastGood(backup, lastGood) }
  if (loss?.backups.length === 0) return { backup, note: `the backup lacks the lost data, because ${loss.cause}` }
  return chooseNewest(newest, backups, copies)
}

/**
 * Undefined unless the backup is empty or has replaced data, without a request. Takes the same arguments as
 * `chooseDefaultBackup`.
 */
export function findLastGood(backup: Backup, backups: readonly Backup[], copies: readonly Copy[]): Backup | undefined {
  const lastGood = findSuddenlyEmpty(backups).get(backup)
  if (lastGood === undefined || haveSameLineage(lastGood, backup)) return lastGood
  // The agent disregards the files that a request has brought, so it has found a later replacement.
  const isRequested = hasRequestedData(backup, copies) && backup.status?.replacedTime === undefined
  return isRequested ? undefined : lastGood
}

export function describeLastGood(backup: Backup, lastGood: Backup): string {
  const emptiness = describeEmptiness(backup, lastGood)
  return `the backup ${emptiness}, and an earlier backup has the previous data: ${describeSnapshot(lastGood)}`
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
  return metadata.annotations?.[IMPORTED_SNAPSHOT] !== undefined
}

/** Takes the same arguments as `chooseDefaultBackup`. */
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

/** Undefined unless the chosen backup is empty or has replaced data. */
export function describeRequiredChoice({ backup, lastGood }: Choice): string | undefined {
  if (lastGood === undefined) return undefined
  const choices = `the last good one: ${describeSnapshot(lastGood)}; the newer one: ${describeSnapshot(backup)}`
  return `its backup ${describeEmptiness(backup, lastGood)}, so choose a backup; ${choices}`
}

export function describeSnapshot({ status }: Backup): string {
  const size = status?.totalBytes === undefined ? '' : `${formatBytes(status.totalBytes)} at `
  return `${size}${status?.snapshotTime} (--snapshot ${status?.snapshotID})`
}
