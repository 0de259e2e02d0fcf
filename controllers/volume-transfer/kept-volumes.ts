/** Finds the volumes that the revert of a claim binds again. Pure. */

import { sourceKey } from '../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { type ClaimVolume, listSwitchedTogether, transferTarget } from '../../crds/machine/volume-transfer.ts'
import { listReleasedCopies } from '../../lib/domain/data-copies/contemporaries.ts'
import { type Copy, isKept, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { isReachableFrom } from '../../lib/domain/data-copies/volume-affinity.ts'
import { directoryFor } from '../persistent-volumes/plan.ts'
import { findApplication } from './application.ts'
import {
  boundVolume,
  findReverted,
  findTransfer,
  findVolumeCopy,
  isLost,
  isMissing,
  keptVolume,
  type Observed,
  type Transfer,
  type Volume,
} from './observed.ts'
import { awaitsMachine } from './pending-records.ts'

/** Undefined for another operation, and if the volume has been discarded or bound again. */
export function findRevertedVolume(revert: Transfer, observed: Observed): Volume | undefined {
  const { copyName, claimName } = revert.spec
  if (copyName === undefined) return keptVolume(findReverted(revert, observed), observed)
  const volume = findKeptVolume(findNamedCopy(revert, observed)?.spec.volumeName, observed)
  if (volume === undefined || volume.metadata.deletionTimestamp) return undefined
  // The record can lag behind an administrator who has given the volume to another claim.
  const { claimRef, persistentVolumeReclaimPolicy } = volume.spec
  const isOwn = claimRef?.name === claimName && claimRef?.namespace === revert.metadata.namespace
  const isReleased = volume !== boundVolume(claimName, observed)
  return isOwn && isReleased && persistentVolumeReclaimPolicy === 'Retain' ? volume : undefined
}

/** A directory whose volume is gone is described as a retained volume, which the switchover then creates. */
export function findKeptVolume(name: string | undefined, observed: Observed): Volume | undefined {
  const existing = observed.getVolume(name)
  if (existing || name === undefined) return existing
  const copy = observed.listCopies().find(({ spec }) => spec.volumeName === name)
  const known = copy?.status?.report?.volume
  if (copy === undefined || known === undefined) return undefined
  const { owner, machineName: machine } = copy.spec
  const { storage = '1Gi', accessModes = ['ReadWriteOnce'], storageClassName } = known
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: owner.name, namespace: owner.namespace, uid: copy.metadata.uid },
    spec: { accessModes, storageClassName, resources: { requests: { storage } } },
  } as PersistentVolumeClaim
  return directoryFor(claim, { name, machine, state: 'Created', reclaimPolicy: 'Retain' }) as Volume
}

function findNamedCopy(revert: Transfer, observed: Observed): Copy | undefined {
  const owner = sourceKey(transferTarget(revert))
  return observed.listCopies().find((copy) => copy.metadata.name === revert.spec.copyName && ownerKey(copy) === owner)
}

/** Why a revert cannot bind the replaced volume again. */
export function findKeptVolumeRefusal(revert: Transfer, observed: Observed): string | undefined {
  const copyRefusal = revert.spec.copyName && findCopyRefusal(revert, observed)
  if (copyRefusal) return copyRefusal
  const volume = findRevertedVolume(revert, observed)
  if (volume === undefined) return 'the replaced data is no longer kept; restore a backup instead'
  const copy = findVolumeCopy(volume, observed)
  if (copy?.spec.discard || copy?.status?.role === 'Discarded')
    return 'the replaced data is being discarded; restore a backup instead'
  if (!isLost(volume, observed)) return undefined
  const machine = copy?.spec.machineName ?? directoryMachine(volume) ?? 'its machine'
  if (isMissing(volume, observed)) return `the replaced data is missing on ${machine}; restore a backup instead`
  if (copy?.status?.state === 'MachineRemoved' || !observed.machines.some((one) => isReachableFrom(volume, one)))
    return `the replaced data was on ${machine}, which has been removed; revert an earlier transfer, or restore a backup`
  return `the replaced data is on ${machine}, which is not ready; start that machine, then try again`
}

function findCopyRefusal(revert: Transfer, observed: Observed): string | undefined {
  const copy = findNamedCopy(revert, observed)
  if (copy && isKept(copy)) return findDelay(copy, observed)
  const { copyName } = revert.spec
  if (copy?.status?.role === 'Current') return `${copyName} is already the current copy`
  return `the claim has no kept copy ${copyName}; "flotilla volume list ${sourceKey(transferTarget(revert))}" shows its copies`
}

function findDelay(copy: Copy, observed: Observed): string | undefined {
  if (!awaitsMachine(copy, observed)) return undefined
  const { machineName } = copy.spec
  const state = copy.status?.state
  if (state === 'Unreachable')
    return `the deleted data is on ${machineName}, which is not ready; start that machine, then try again`
  if (state !== 'Present') return undefined
  return `${machineName} has not yet reported the deleted data; try again, or run "flotilla why machine/${machineName}"`
}

/** The value of `SWITCHED_TOGETHER` for the volume that the transfer replaces. */
export function formatSwitchedVolumes(transfer: Transfer, observed: Observed): string {
  return listReplacedVolumes(transfer, observed)
    .map(({ claimName, volumeName }) => `${claimName}=${volumeName}`)
    .join()
}

/** The volumes that the application used until it stopped using this one. They may no longer exist. */
export function findContemporaries(volume: Volume, observed: Observed): ClaimVolume[] {
  const recorded = listSwitchedTogether(volume)
  if (recorded.length > 0) return recorded
  // Release 0.4.0 records the group only in its transfers.
  const replacer = findTransfer(volume.spec.claimRef?.uid, observed)
  if (replacer) return listReplacedVolumes(replacer, observed)
  const copy = findVolumeCopy(volume, observed)
  return copy ? listReleasedWith(copy, observed) : []
}

function listReplacedVolumes(transfer: Transfer, observed: Observed): ClaimVolume[] {
  const members = transfer.status?.members?.flatMap((uid) => findTransfer(uid, observed) ?? []) ?? [transfer]
  return members.flatMap(({ spec: { claimName = '' }, status }) =>
    status?.sourceVolume ? { claimName, volumeName: status.sourceVolume } : [],
  )
}

/** No transfer ties together the volumes of claims that were deleted. */
function listReleasedWith(copy: Copy, observed: Observed): ClaimVolume[] {
  const { claimNames } = findApplication([copy.spec.owner.name], observed)
  return listReleasedCopies(copy, observed.listCopies(), claimNames).flatMap(({ spec: { owner, volumeName } }) =>
    volumeName ? { claimName: owner.name, volumeName } : [],
  )
}
