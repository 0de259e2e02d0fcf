/** The state from which transfers are planned, and queries on it. Pure. */
import type { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findDiskFailure } from '../../crds/machine/machine-faults.ts'
import { directoryState } from '../../crds/machine/volume-directories.ts'
import { newVolumeName, type VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { isReachableFrom } from '../../lib/domain/data-copies/volume-affinity.ts'
import { isMachineReadable, isMachineWritable } from '../../lib/domain/machines/state.ts'
import type { ClaimScope } from '../../lib/domain/workloads/claim-groups.ts'
import type { BudgetLookups } from '../drain/budget.ts'
import type { Overlay } from '../drain/budget-lookups.ts'

export type Transfer = Readonly<VolumeTransfer>
export type Volume = Readonly<PersistentVolume>
/** Transfers that switch together. The first is the leader, whose phase the others follow. */
export type Members = readonly [Transfer, ...Transfer[]]

/** Another claim that a transfer must include. */
export interface Companion {
  /** The transfer that the other claim needs. */
  readonly spec: Transfer['spec'] & { readonly claimName: string }
  /** Why the controller cannot add that transfer. */
  readonly obstacle?: string | undefined
}

/** Namespaced objects are those in the namespace of the transfer that is planned. */
export interface Observed {
  readonly transfers: readonly Transfer[]
  readonly machines: readonly Readonly<Machine>[]
  /** Backups are read only while a restore awaits admission. */
  readonly getBackup: (name: string | undefined) => Readonly<VolumeBackup> | undefined
  readonly listBackups: () => readonly Readonly<VolumeBackup>[]
  readonly getClaim: (name: string | undefined) => Readonly<PersistentVolumeClaim> | undefined
  readonly listClaims: () => readonly Readonly<PersistentVolumeClaim>[]
  readonly listCopies: () => readonly Copy[]
  /** The namespace's records that are still in the system namespace, which held them while it was deleted. */
  readonly listRelocatedCopies: () => readonly Copy[]
  /** The volumes whose `claimRef` names the namespace. */
  readonly listVolumes: () => readonly Volume[]
  readonly getVolume: (name: string | undefined) => Volume | undefined
  readonly getUnit: (name: string | undefined) => Readonly<Unit> | undefined
  readonly listClaimPods: (claimName: string | undefined) => readonly Readonly<Pod>[]
  readonly listUnits: () => readonly Readonly<Unit>[]
  /** All units and pods, as the scheduler sees them. */
  readonly listScheduled: () => readonly Readonly<Unit>[]
  readonly getClaimScope: () => ClaimScope
  readonly getBudgetLookups: (overlay: Overlay) => BudgetLookups
  readonly now: Date
}

export function hasMachine(name: string | undefined, { machines }: Observed): boolean {
  return machines.some((machine) => machine.metadata.name === name)
}

/** A machine whose disk cannot be read is treated like a lost one. */
export function hasReadyMachine(name: string | undefined, { machines }: Observed): boolean {
  return machines.some((machine) => machine.metadata.name === name && isMachineReadable(machine))
}

export function hasWritableMachine(name: string | undefined, { machines }: Observed): boolean {
  return machines.some((machine) => machine.metadata.name === name && isMachineWritable(machine))
}

export function hasFailedDisk(name: string | undefined, { machines }: Observed): boolean {
  return machines.some((machine) => machine.metadata.name === name && findDiskFailure(machine) !== undefined)
}

/** Why a machine cannot take part in a transfer, as a predicate for its name. */
export function describeUnusable(name: string | undefined, observed: Observed): string {
  return hasFailedDisk(name, observed) ? 'has a failed disk' : 'is not ready'
}

/** The volume that a claim is bound to. A claim can name any volume, so the volume must name the claim too. */
export function boundVolume(claimName: string | undefined, { getClaim, getVolume }: Observed): Volume | undefined {
  const claim = getClaim(claimName)
  const volume = getVolume(claim?.spec.volumeName)
  return volume?.spec.claimRef?.uid === claim?.metadata.uid ? volume : undefined
}

/** Whether no ready machine has the volume's data. */
export function isLost(volume: Volume, observed: Observed): boolean {
  return isUnreachable(volume, observed) || isMissing(volume, observed)
}

/** Whether the data cannot return, because its machine was removed or its directory was deleted. */
export function isGone(volume: Volume, observed: Observed): boolean {
  const copy = findVolumeCopy(volume, observed)
  if (copy && !hasMachine(copy.spec.machineName, observed)) return true
  if (!observed.machines.some((machine) => isReachableFrom(volume, machine))) return true
  // Only the report distinguishes a deleted directory from a disk that is not mounted.
  const report = copy?.status?.report
  return isMissing(volume, observed) && report?.state !== 'Present' && !report?.isDiskAbsent
}

/** Whether the volume's machine is not ready, or was removed. */
export function isUnreachable(volume: Volume, observed: Observed): boolean {
  const isReachable = observed.machines.some(
    (machine) => isMachineReadable(machine) && isReachableFrom(volume, machine),
  )
  const copy = findVolumeCopy(volume, observed)
  // A hostPath volume without an affinity is reachable from every machine, but only one has its data.
  const isMachineLost = copy !== undefined && !hasReadyMachine(copy.spec.machineName, observed)
  return !isReachable || isMachineLost
}

/** Whether the directory is gone, or its disk is not mounted. The annotation can be ahead of the record. */
export function isMissing(volume: Volume, observed: Observed): boolean {
  return findVolumeCopy(volume, observed)?.status?.state === 'Missing' || directoryState(volume) === 'Missing'
}

/** An NFS volume has no record. */
export function findVolumeCopy({ metadata }: Volume, { listCopies }: Observed): Copy | undefined {
  return listCopies().find(({ spec }) => spec.volumeName === metadata.name)
}

/** The volume that the transfer has replaced, unless it has been discarded or bound again. */
export function keptVolume(transfer: Transfer | undefined, { getVolume }: Observed): Volume | undefined {
  const volume = getVolume(transfer?.status?.sourceVolume)
  if (volume === undefined || volume.metadata.deletionTimestamp) return undefined
  const { claimRef, persistentVolumeReclaimPolicy } = volume.spec
  return claimRef?.uid === transfer?.metadata.uid && persistentVolumeReclaimPolicy === 'Retain' ? volume : undefined
}

/** The volume that the claim is bound to after the transfer. */
export function targetVolumeName(transfer: Transfer): string {
  return transfer.status?.targetVolume ?? newVolumeName(transfer)
}

export function findTransfer(uid: string | undefined, { transfers }: Observed): Transfer | undefined {
  return transfers.find(({ metadata }) => metadata.uid === uid)
}

export function findReverted({ spec }: Transfer, { transfers }: Observed): Transfer | undefined {
  return transfers.find(({ metadata }) => metadata.name === spec.revertTransferName)
}

/** The UIDs of the transfer's group, leader first. Undefined until the leader has been admitted. */
export function findMemberUids({ metadata, status }: Transfer, { transfers }: Observed): string[] | undefined {
  const { uid = '' } = metadata
  if (status?.phase) return status.members ?? [uid]
  return transfers.find((other) => other.status?.members?.includes(uid))?.status?.members
}

export function phaseAgeMs({ metadata, status }: Transfer, { now }: Observed): number {
  return now.getTime() - Date.parse(status?.phaseTime ?? metadata.creationTimestamp ?? '')
}
