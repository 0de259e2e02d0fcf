/** Plans what follows a transfer: undoing a failed one, and deleting the object. Pure. */

import { SUPERSEDED_BY_TRANSFER, TRANSFER_FINALIZER } from '../../crds/keys/volumes.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import { directoryMachine, heldBy } from '../../crds/machine/volume-directories.ts'
import { isFinished, newVolumeName, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { findLaterAttempt, isOpenFailure } from '../../lib/domain/data-copies/failed-transfers.ts'
import { homeOfUnit } from '../../lib/domain/data-copies/movable.ts'
import { findTransfer, keptVolume, type Observed, phaseAgeMs, type Transfer } from './observed.ts'
import { endHold, patch, report, type Step, WAIT } from './steps.ts'
import { recreatePods } from './stop-pods.ts'
import { endClaimHold } from './switchover.ts'
import { hasReplacedState, resumeUnits } from './units.ts'

const OBJECT_RETENTION_MS = 86_400_000

export function cleanUp(transfer: Transfer, observed: Observed): Step | undefined {
  const unit = observed.getUnit(transfer.spec.unitName)
  return (
    resumeUnits(transfer, unit && homeOfUnit(unit), observed) ??
    endClaimHold(transfer, observed) ??
    deleteUnfilledClaim(transfer, observed) ??
    recreatePods(transfer) ??
    trackReplacedData(transfer, observed) ??
    markSuperseded(transfer, observed) ??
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
  if (volume && spec.discardReplaced && directoryMachine(volume) === undefined) {
    const message = `Flotilla did not provision persistentvolume/${volume.metadata.name}; delete it and its files yourself`
    return status.message === message ? undefined : report(transfer, { hasReplacedData: false, message })
  }
  const hasReplacedData = spec.unitName ? hasReplacedState(transfer, observed) : volume !== undefined
  return status.hasReplacedData === hasReplacedData ? undefined : report(transfer, { hasReplacedData })
}

/** The mark keeps the failure from becoming a problem again when the later attempt is deleted. */
function markSuperseded(transfer: Transfer, { transfers }: Observed): Step | undefined {
  const later = isOpenFailure(transfer) ? findLaterAttempt(transfer, transfers) : undefined
  return (
    later &&
    patch(VolumeTransfer, transfer, { metadata: { annotations: { [SUPERSEDED_BY_TRANSFER]: later.metadata.name } } })
  )
}

function removeObject(transfer: Transfer, observed: Observed): Step | undefined {
  const { finalizers = [], deletionTimestamp } = transfer.metadata
  const { members = [], hasReplacedData } = transfer.status ?? {}
  // The followers read the outcome from their leader.
  if (members.some((uid) => isInProgress(uid, observed))) return WAIT
  // The finalizer stays while replaced data exists, so that a request to discard it cannot be lost.
  if (hasReplacedData && !deletionTimestamp) return undefined
  if (finalizers.includes(TRANSFER_FINALIZER))
    return patch(VolumeTransfer, transfer, {
      metadata: { finalizers: finalizers.filter((one) => one !== TRANSFER_FINALIZER) },
    })
  const isExpired = !deletionTimestamp && phaseAgeMs(transfer, observed) > OBJECT_RETENTION_MS
  return isExpired ? { do: 'delete', kind: VolumeTransfer, object: transfer } : undefined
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
  return transfer?.metadata.finalizers?.includes(TRANSFER_FINALIZER) ? undefined : endHold(kind, object)
}
