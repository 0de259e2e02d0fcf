/** Describes a problem of a copy of data, and the commands that resolve it. Pure. */

import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { findLastWithData, isDiskNewer, listBackupsOfCopy } from '../../../lib/domain/backups/copy-backups.ts'
import { isDump } from '../../../lib/domain/backups/empty-backups.ts'
import { formatRestoreCommand } from '../../../lib/domain/backups/health.ts'
import {
  type Copy,
  type CopyProblem,
  findCurrent,
  findNewerCopy,
  formatDiscardCommand,
  formatRevertCommand,
  isDiskAbsent,
  isLost,
  isUnknownData,
  ownerKey,
} from '../../../lib/domain/data-copies/copies.ts'
import { describePeers, hasHealthyReplica, type Peers } from '../../../lib/domain/data-copies/redundancy.ts'

type Backup = Readonly<VolumeBackup>

/** The copies and the completed backups of one claim or Unit, newest first. */
export interface OwnerData {
  readonly copies: readonly Copy[]
  readonly backups: readonly Backup[]
  readonly peers?: Peers | undefined
}

export interface DataFinding extends CopyProblem {
  readonly reason: string
  /** Completes a sentence that starts with the owner's name. */
  readonly summary: string
  readonly message: string
  readonly since?: string | undefined
  /** Alternatives, of which the first loses the least data. */
  readonly remedies: readonly string[]
}

export function explainCopyProblem(problem: CopyProblem, data: OwnerData): DataFinding {
  switch (problem.kind) {
    case 'Abandoned':
      return explainAbandoned(problem, data)
    case 'Diverged':
      return explainDiverged(problem)
    case 'RolledBack':
      return explainRollback(problem, data)
    case 'Lost':
      return explainLost(problem, data)
    case 'Unreachable':
      return problem.copy.status?.hasFailedDisk ? explainFailedDisk(problem, data) : explainUnreachable(problem, data)
  }
}

/** Takes a lost current copy. A claim has the same reasons as its PersistentVolume. */
function describeLoss({ spec, status }: Copy): Pick<DataFinding, 'reason' | 'message'> {
  const isUnit = spec.owner.kind === 'Unit'
  if (status?.state === 'MachineRemoved')
    return isUnit
      ? { reason: 'StateMissing', message: `its state was on ${spec.machineName}, which has been removed` }
      : { reason: 'MachineNotFound', message: `its data is on ${spec.machineName}, which does not exist` }
  const cause = status?.report?.message ? `: ${status.report.message}` : ''
  return isUnit
    ? { reason: 'StateMissing', message: `its state is missing on ${spec.machineName}${cause}` }
    : { reason: 'DirectoryMissing', message: `its directory is missing on ${spec.machineName}${cause}` }
}

function explainLost(problem: CopyProblem, data: OwnerData): DataFinding {
  const { copy } = problem
  const remedies = suggestRecovery(copy, data)
  if (!hasHealthyReplica(data.peers)) remedies.push(`to start empty: flotilla volume reset ${ownerKey(copy)}`)
  if (isDiskAbsent(copy)) remedies.unshift(`to continue with its data, mount the disk on ${copy.spec.machineName}`)
  else if (copy.status?.state === 'Missing')
    remedies.unshift('if the directory still exists, put it back or mount its disk')
  const { reason, message } = describeLoss(copy)
  return { ...problem, reason, message: withPeers(message, copy, data), summary: 'is missing its data', remedies }
}

function explainUnreachable(problem: CopyProblem, data: OwnerData): DataFinding {
  const message = withPeers(`its data is on ${problem.copy.spec.machineName}, which is not ready`, problem.copy, data)
  const remedies = suggestRecovery(problem.copy, data)
  return { ...problem, reason: 'MachineNotReady', summary: 'cannot reach its data', message, remedies }
}

function explainFailedDisk(problem: CopyProblem, data: OwnerData): DataFinding {
  const { copy } = problem
  const message = `its data is on ${copy.spec.machineName}, which has a failed disk`
  const move = `to move it: flotilla volume move ${ownerKey(copy)} --to MACHINE`
  const remedies = copy.status?.state === 'Present' ? [move] : suggestRecovery(copy, data)
  return { ...problem, reason: 'DataOnFailedDisk', summary: 'may be unable to store data', message, remedies }
}

function explainRollback(problem: CopyProblem, data: OwnerData): DataFinding {
  const { copy } = problem
  const { detectionTime, dataTime } = copy.status?.report?.rollback ?? {}
  const target = dataTime ? `to ${dataTime} or a few minutes later` : 'to an earlier state'
  const backup = findLastWithData(listBackupsOfCopy(copy, data.backups))
  const restore = backup ? [suggestRestore(backup, true)] : []
  const accept = `to keep the data as it is: flotilla volume accept ${ownerKey(copy)}`
  return {
    ...problem,
    reason: 'DiskRolledBack',
    summary: 'may have lost its latest writes',
    message: `its disk on ${copy.spec.machineName} was rolled back ${target}, so later writes are missing`,
    since: detectionTime,
    remedies: backup && isDiskNewer(copy, backup) ? [accept, ...restore] : [...restore, accept],
  }
}

function explainDiverged(problem: CopyProblem): DataFinding {
  const { copy } = problem
  const { unreachableTime, lastUsedTime, isRetained } = copy.status ?? {}
  const discard = isRetained ? `kubectl delete pv ${copy.spec.volumeName}` : formatDiscardCommand(copy)
  return {
    ...problem,
    reason: 'DataDiverged',
    summary: 'lacks writes that went to its replaced copy',
    message: `its replaced copy on ${copy.spec.machineName} was written to after that machine became unreachable at ${unreachableTime}`,
    since: lastUsedTime,
    remedies: [
      `to switch to that copy, and set the current data aside: ${formatRevertCommand(copy)}`,
      `to give up those writes: ${discard}`,
    ],
  }
}

function explainAbandoned(problem: CopyProblem, data: OwnerData): DataFinding {
  const { copy } = problem
  const isUnreachable = copy.status?.state === 'Unreachable'
  const condition = isUnreachable ? ` once ${copy.spec.machineName} is ready` : ''
  const remedies: string[] = []
  if (isDiskAbsent(copy)) remedies.push(`to bring it back once its disk is mounted: ${formatRevertCommand(copy)}`)
  if (!isLost(copy) && listUnnamedPaths(copy, data.copies).length === 0)
    remedies.push(`to bring it back${condition}: ${formatRevertCommand(copy)}`)
  if (isLost(copy) || isUnreachable) remedies.push(...suggestReplacements(copy, data))
  remedies.push(`to give it up: ${formatDiscardCommand(copy)}`)
  if (isUnknownData(copy)) return explainUnknown(problem, remedies)
  const isUnit = copy.spec.owner.kind === 'Unit'
  return {
    ...problem,
    reason: 'StateLost',
    summary: isUnit ? 'has lost its state' : 'was recreated without its data',
    message: isUnit ? describeLeftState(copy, data) : describeDeletedClaim(copy),
    since: copy.status?.lastUsedTime,
    remedies,
  }
}

/** A Unit takes over the state of its name by itself. */
function explainUnknown(problem: CopyProblem, remedies: readonly string[]): DataFinding {
  const { copy } = problem
  const cause = 'was in use later than the server knows, as after a restore of the server'
  const unitRemedies = ['to use it, create the unit again', `to give it up: ${formatDiscardCommand(copy)}`]
  return {
    ...problem,
    reason: 'NewerDataFound',
    summary: 'has data that it does not use',
    message: `a copy of its data that ${describeLocation(copy)} ${cause}`,
    since: copy.metadata.creationTimestamp ?? undefined,
    remedies: copy.spec.owner.kind === 'Unit' ? unitRemedies : remedies,
  }
}

function describeLeftState(copy: Copy, { copies }: OwnerData): string {
  const current = findCurrent(copies)
  const machineName = current?.spec.machineName
  const paths = listUnnamedPaths(copy, copies)
  if (paths.length > 0)
    return `its StateDirectory= no longer names ${paths.join(', ')} on ${machineName}; to use that state, name it again`
  const createdMs = (one: Copy | undefined): number => Date.parse(one?.metadata.creationTimestamp ?? '')
  const hasEarlierData = createdMs(current) < createdMs(copy) || current?.status?.lineage?.backupTime !== undefined
  if (copy.status?.generation === undefined || hasEarlierData)
    return `it uses its state on ${machineName}, but other state of it ${describeLocation(copy)}`
  return `it was started on ${machineName} without its state, which ${describeLocation(copy)}`
}

/** Directories that are in place on the unit's own machine are unused only if the unit file has changed. */
function listUnnamedPaths(copy: Copy, copies: readonly Copy[]): readonly string[] {
  const { owner, machineName } = copy.spec
  const { suffix, paths = [] } = copy.status?.report ?? {}
  const isBesideUnit = owner.kind === 'Unit' && machineName === findCurrent(copies)?.spec.machineName
  return isBesideUnit && !isLost(copy) && suffix === undefined ? paths : []
}

function describeDeletedClaim(copy: Copy): string {
  return `it was deleted while in use and has a new volume; its previous data ${describeLocation(copy)}`
}

function describeLocation({ spec, status }: Copy): string {
  if (status?.state === 'MachineRemoved') return `was on the removed machine ${spec.machineName}`
  return status?.state === 'Missing' ? `is missing on ${spec.machineName}` : `is on ${spec.machineName}`
}

function withPeers(message: string, { status }: Copy, { peers }: OwnerData): string {
  return [message, peers && describePeers(peers), status?.rebuildMessage].filter(Boolean).join('; ')
}

/** Takes a current copy. A healthy replica has newer data than any backup. */
function suggestRecovery(copy: Copy, data: OwnerData): string[] {
  if (!hasHealthyReplica(data.peers)) return suggestReplacements(copy, data)
  if (copy.status?.rebuildReason === 'NoSuitableMachine')
    return ['to let the rebuild start, add a machine as a fleet administrator: flotilla machine add root@HOST']
  const condition = copy.status?.state === 'Unreachable' ? `if ${copy.spec.machineName} will not recover, ` : ''
  return [`${condition}to rebuild it from its replicas on an empty volume: flotilla volume reset ${ownerKey(copy)}`]
}

/** The kept copy and the backup that come closest to a copy that is out of reach. */
function suggestReplacements(copy: Copy, { copies, backups }: OwnerData): string[] {
  const isCurrent = copy === findCurrent(copies)
  const backup = findLastWithData(listBackupsOfCopy(copy, backups))
  const candidates = copies.filter(({ status }) => isCurrent || status?.lineage?.id === copy.status?.lineage?.id)
  const kept = findNewerCopy(candidates, backup?.status?.snapshotTime)
  const remedies: string[] = []
  if (kept) {
    const comparison = backup
      ? `, which is newer than the backup of ${backup.status?.snapshotTime}`
      : ', which lacks the later writes'
    remedies.push(`to continue from the copy on ${kept.spec.machineName}${comparison}: ${formatRevertCommand(kept)}`)
  }
  if (backup) remedies.push(suggestRestore(backup, !isCurrent || backup !== backups[0]))
  return remedies
}

/** The command must name the snapshot if a later backup has other data, or may have by the time that it is run. */
function suggestRestore(backup: Backup, namesSnapshot: boolean): string {
  const { snapshotID, snapshotTime } = backup.status ?? {}
  const purpose = isDump(backup)
    ? `to get the dump of ${snapshotTime} in a new claim`
    : `to continue from the backup of ${snapshotTime}`
  return `${purpose}: ${formatRestoreCommand(backup)}${namesSnapshot ? ` --snapshot ${snapshotID}` : ''}`
}
