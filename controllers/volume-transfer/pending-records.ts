/**
 * Holds back a revert until the DataCopies are complete, which takes a moment after a claim is deleted or a namespace is
 * recreated. Pure.
 */

import { directoryMachine, directoryState, isErasedWithClaim } from '../../crds/machine/volume-directories.ts'
import { type Copy, isKept } from '../../lib/domain/data-copies/copies.ts'
import { pinnedMachine } from '../../lib/domain/data-copies/volume-affinity.ts'
import { boundVolume, findVolumeCopy, type Observed, phaseAgeMs, type Transfer, type Volume } from './observed.ts'

/** A record that only a lost machine can complete must not block every revert in its namespace. */
const RECORD_TIMEOUT_MS = 30_000

/** The records of the other claims count too, because they decide which claims go back together. */
export function awaitsRecords(transfer: Transfer, observed: Observed): boolean {
  const { copyName } = transfer.spec
  if (copyName === undefined || transfer.metadata.deletionTimestamp) return false
  if (phaseAgeMs(transfer, observed) > RECORD_TIMEOUT_MS) return false
  const copies = observed.listCopies()
  const withoutRole = copies.filter(({ status }) => status?.role === undefined)
  const unreported = copies.filter((copy) => copy.status?.state === 'Present' && awaitsMachine(copy, observed))
  const unrecorded = observed.listVolumes().filter((volume) => lacksRecord(volume, observed))
  const pending = [...observed.listRelocatedCopies(), ...withoutRole, ...unreported, ...unrecorded]
  // The server cannot have checked whether the user may revert to a copy that has neither a record nor a volume.
  const isKnown = [...copies, ...pending].some(({ metadata }) => metadata.name === copyName)
  return isKnown && pending.length > 0
}

/** The directory of a deleted claim can be bound again only after its machine has deleted the volume, and reported it. */
export function awaitsMachine(copy: Copy, observed: Observed): boolean {
  const { owner, volumeName, discard } = copy.spec
  if (!isKept(copy) || discard || volumeName === undefined) return false
  const volume = observed.getVolume(volumeName)
  if (volume === undefined) return copy.status?.report?.volume === undefined
  return isErasedWithClaim(volume) && volume !== boundVolume(owner.name, observed)
}

/** Only a volume on a known machine gets a record. */
function lacksRecord(volume: Volume, observed: Observed): boolean {
  const { claimRef, persistentVolumeReclaimPolicy } = volume.spec
  const isRetained = claimRef?.uid !== undefined && persistentVolumeReclaimPolicy === 'Retain'
  const machineName = directoryMachine(volume) ?? pinnedMachine(volume)
  const hasFiles = machineName !== undefined && directoryState(volume) !== 'Pending'
  return isRetained && hasFiles && findVolumeCopy(volume, observed) === undefined
}
