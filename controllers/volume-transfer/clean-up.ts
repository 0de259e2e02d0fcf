/** Plans what follows a transfer: undoing a failed one, and deleting replaced data and the object. Pure. */

import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { PersistentVolume, PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import { directoryMachine, heldBy, REPLACED_BY } from '../../crds/machine/volume-directories.ts'
import {
  isFinished,
  KEEP_UNTIL,
  newVolumeName,
  transferTarget,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { findLastTransfer } from '../../lib/workloads/data-location.ts'
import {
  boundVolume,
  findTransfer,
  isLost,
  keptVolume,
  type Observed,
  phaseAgeMs,
  type Transfer,
  type Volume,
} from './observed.ts'
import { endHold, FINALIZER, patch, report, type Step, WAIT } from './steps.ts'
import { recreatePods } from './stop-pods.ts'
import { endClaimHold } from './switchover.ts'
import { hasReplacedState, resumeUnits } from './units.ts'

const OBJECT_RETENTION_MS = 86_400_000

export function cleanUp(transfer: Transfer, observed: Observed): Step | undefined {
  return (
    resumeUnits(transfer, transfer.status?.sourceMachine, observed) ??
    endClaimHold(transfer, observed) ??
    deleteUnfilledClaim(transfer, observed) ??
    recreatePods(transfer) ??
    trackReplacedData(transfer, observed) ??
    removeObject(transfer, observed)
  )
}

/** A claim that a failed restore or import has created names a volume that will never exist. */
function deleteUnfilledClaim(transfer: Transfer, observed: Observed): Step | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  const volumeName = newVolumeName(transfer)
  if (transfer.status?.phase !== 'Failed' || claim?.spec.volumeName !== volumeName) return undefined
  if (claim.metadata.deletionTimestamp || observed.getVolume(volumeName)) return undefined
  return { do: 'delete', kind: PersistentVolumeClaim, object: claim }
}

function trackReplacedData(transfer: Transfer, observed: Observed): Step | undefined {
  const { spec, status } = transfer
  if (status?.phase !== 'Succeeded') return undefined
  const volume = keptVolume(transfer, observed)
  if (volume && spec.discardReplaced) {
    if (directoryMachine(volume)) return discard(volume)
    const message = `Flotilla did not provision persistentvolume/${volume.metadata.name}; delete it and its files yourself`
    return status.message === message ? undefined : report(transfer, { hasReplacedData: false, message })
  }
  const hasReplacedData = spec.unitName ? hasReplacedState(transfer, observed) : volume !== undefined
  return status.hasReplacedData === hasReplacedData ? undefined : report(transfer, { hasReplacedData })
}

/** A revert holds the volume that it is about to bind. */
function discard(volume: Volume): Step {
  return heldBy(volume) ? WAIT : patch(PersistentVolume, volume, { spec: { persistentVolumeReclaimPolicy: 'Delete' } })
}

function removeObject(transfer: Transfer, observed: Observed): Step | undefined {
  const { finalizers = [], deletionTimestamp } = transfer.metadata
  const { members = [], hasReplacedData } = transfer.status ?? {}
  // The followers read the outcome from their leader.
  if (members.some((uid) => isInProgress(uid, observed))) return WAIT
  // The finalizer stays while replaced data exists, so that a request to discard it cannot be lost.
  if (hasReplacedData && !deletionTimestamp) return undefined
  if (finalizers.includes(FINALIZER))
    return patch(VolumeTransfer, transfer, { metadata: { finalizers: finalizers.filter((one) => one !== FINALIZER) } })
  const isExpired = !deletionTimestamp && phaseAgeMs(transfer, observed) > OBJECT_RETENTION_MS
  return isExpired && !recordsLocation(transfer, observed)
    ? { do: 'delete', kind: VolumeTransfer, object: transfer }
    : undefined
}

/** A claim's volume names its machine, but only the last transfer shows where a Unit's state is until its next backup. */
function recordsLocation(transfer: Transfer, { transfers, getUnit }: Observed): boolean {
  const { spec, status } = transfer
  if (spec.unitName === undefined) return false
  const isLastOf = (name: string): boolean =>
    findLastTransfer({ ...transferTarget(transfer), name }, transfers) === transfer
  return [spec.unitName, ...(status?.units ?? [])].some((name) => getUnit(name) !== undefined && isLastOf(name))
}

function isInProgress(uid: string, observed: Observed): boolean {
  const transfer = findTransfer(uid, observed)
  return transfer !== undefined && !isFinished(transfer)
}

/** Ends a hold that has outlived its transfer, as after the finalizer was removed by hand. */
export function endOrphanedHold(kind: Kind, object: ApiObject, observed: Observed): Step | undefined {
  const holder = heldBy(object)
  if (holder === undefined) return undefined
  const transfer = findTransfer(holder, observed)
  return transfer?.metadata.finalizers?.includes(FINALIZER) ? undefined : endHold(kind, object)
}

/** Deletes the source of a move when its time is up, with or without the transfer, unless it is the only copy. */
export function expireSource(volume: Volume, observed: Observed): Step | undefined {
  const { annotations = {} } = volume.metadata
  const { claimRef, persistentVolumeReclaimPolicy } = volume.spec
  const isDue = Date.parse(annotations[KEEP_UNTIL] ?? '') <= observed.now.getTime()
  // The claimRef names the move, unless an administrator has given the volume to a claim since.
  const isUnclaimed = annotations[REPLACED_BY] === newVolumeName({ metadata: { uid: claimRef?.uid } })
  if (!isDue || !isUnclaimed || persistentVolumeReclaimPolicy !== 'Retain') return undefined
  const current = boundVolume(claimRef?.name, observed)
  const isNeeded = (current !== undefined && isLost(current, observed)) || hasLostSuccessor(volume, observed)
  return isNeeded ? undefined : discard(volume)
}

/** The copy was lost before it could move on. The backup that has replaced it may be older than this source. */
function hasLostSuccessor({ metadata }: Volume, observed: Observed): boolean {
  const successor = observed.getVolume(metadata.annotations?.[REPLACED_BY])
  return successor !== undefined && !successor.metadata.annotations?.[KEEP_UNTIL] && isLost(successor, observed)
}
