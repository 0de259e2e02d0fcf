/** Deletes the copies that have expired or were discarded, if `mayDelete` allows it. Pure. */

import { KEEP_UNTIL } from '../../crds/keys/volumes.ts'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { heldBy, isErasedWithClaim } from '../../crds/machine/volume-directories.ts'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { type Copy, expiryTime, isAwaitingCheck, isKept, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { type DeletionRequest, isEmptyLeftover, mayDelete } from '../../lib/domain/data-copies/deletion.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import {
  findReplacingTransfer,
  findVolume,
  hasUndoPeriod,
  isBeingTransferred,
  type Observed,
  reportsCopies,
} from './observed.ts'
import { patchSpec, record, type Step } from './steps.ts'

/** How long a machine's confirmation of the current copy is valid. */
const CHECK_VALID_MS = 30_000

interface Deletion {
  readonly copy: Copy
  readonly request: DeletionRequest
  readonly reliesOn: Copy | undefined
}

export function planDeletion(observed: Observed): Step | undefined {
  const { copies } = observed
  const pending = firstResult(
    copies,
    (copy) =>
      resumeKeeping(copy, observed) ??
      syncExpiry(copy, observed) ??
      withdrawRefused(copy, observed) ??
      instructOlderAgent(copy, observed),
  )
  // A transfer may be about to use a kept copy, or to replace the current one.
  if (pending || isBeingTransferred(observed)) return pending

  const deletions = copies.flatMap((copy) => findDeletion(copy, observed) ?? [])
  const next = deletions.find(({ reliesOn }) => reliesOn === undefined) ?? deletions[0]
  // A client may be waiting for the answer to its own check.
  const checked = copies.filter((copy) => !isAwaitingCheck(copy))
  if (next === undefined) return firstResult(checked, (copy) => record(copy, { checkID: undefined }))
  const { reliesOn } = next
  if (reliesOn === undefined || !reportsCopies(reliesOn.spec.machineName, observed)) return deleteData(next, observed)
  // An upgraded agent that has not reported the current copy cannot confirm it.
  return reliesOn.spec.inferred ? undefined : deleteAfterCheck(next, reliesOn, observed)
}

/** The machine overrules a deletion that names no copy, as one by an older release or a restored server. */
function resumeKeeping(copy: Copy, observed: Observed): Step | undefined {
  const { role, report } = copy.status ?? {}
  if (role !== 'Discarded' || copy.spec.discard || !hasUndoPeriod(copy, observed)) return undefined
  const isRefused = Date.parse(report?.keepUntil ?? '') > observed.now.getTime() || report?.volume?.state === 'Bound'
  return isRefused ? record(copy, { role: 'Kept' }) : undefined
}

/**
 * The user's expiry must not apply when the copy is kept another time. A claim's is also stored in its volume, which
 * outlives the record if the namespace is deleted or recreated.
 */
function syncExpiry(copy: Copy, observed: Observed): Step | undefined {
  const { keepUntil } = copy.spec
  if (keepUntil === undefined || copy.status?.role === undefined) return undefined
  if (copy.status.keepUntil === undefined) return patchSpec(DataCopy, copy, { keepUntil: null })
  const volume = findVolume(copy, observed)
  const stored = volume?.metadata.annotations?.[KEEP_UNTIL]
  if (volume === undefined || stored === undefined || stored === keepUntil) return undefined
  const metadata = { annotations: { [KEEP_UNTIL]: keepUntil } }
  return { do: 'patch', kind: PersistentVolume, object: volume, patch: { metadata } }
}

function findRequest(copy: Copy, observed: Observed): DeletionRequest | undefined {
  if (copy.spec.discard) return copy.spec.discard
  if (findReplacingTransfer(copy, observed)?.spec.discardReplaced) return 'Transfer'
  const awaitsMachine = hasUndoPeriod(copy, observed) && copy.status?.report?.keepUntil === undefined
  const hasExpired = !awaitsMachine && Date.parse(expiryTime(copy) ?? '') <= observed.now.getTime()
  return hasExpired || isEmptyLeftover(copy) ? 'Expiry' : undefined
}

function findDeletion(copy: Copy, observed: Observed): Deletion | undefined {
  const request = isKept(copy) ? findRequest(copy, observed) : undefined
  if (request === undefined) return undefined
  const verdict = mayDelete(copy, observed.copies, request)
  return verdict.isAllowed ? { copy, request, reliesOn: verdict.reliesOn } : undefined
}

/** A request that stayed in place could take effect long after the user has made it. */
function withdrawRefused(copy: Copy, observed: Observed): Step | undefined {
  if (copy.status?.role === 'Discarded' || findDeletion(copy, observed)) return undefined
  if (copy.spec.discard) return patchSpec(DataCopy, copy, { discard: null })
  const transfer = findReplacingTransfer(copy, observed)
  return transfer?.spec.discardReplaced ? patchSpec(VolumeTransfer, transfer, { discardReplaced: null }) : undefined
}

/** An older agent deletes a Unit's state only when the transfer requests it. */
function instructOlderAgent(copy: Copy, observed: Observed): Step | undefined {
  if (!copy.spec.inferred || copy.status?.role !== 'Discarded') return undefined
  const transfer = findReplacingTransfer(copy, observed)
  if (transfer === undefined || transfer.spec.discardReplaced) return undefined
  return patchSpec(VolumeTransfer, transfer, { discardReplaced: true })
}

/** The check's ID is the time of its request, followed by the copy that is to be deleted. */
function deleteAfterCheck(deletion: Deletion, current: Copy, observed: Observed): Step | undefined {
  const { name } = deletion.copy.metadata
  const { checkID, report } = current.status ?? {}
  const [requestTime = '', checkedFor] = checkID?.split(' ') ?? []
  if (checkedFor === name) {
    if (report?.checkID !== checkID) return undefined
    const ageMs = Math.abs(observed.now.getTime() - Date.parse(requestTime))
    if (ageMs < CHECK_VALID_MS) return deleteData(deletion, observed)
  }
  return record(current, { checkID: `${observed.now.toISOString()} ${name}` })
}

function deleteData({ copy, request }: Deletion, observed: Observed): Step | undefined {
  const logMessage = `deleting the copy ${copy.metadata.name} of ${ownerKey(copy)} on ${copy.spec.machineName} (${request})`
  // The machine reads from the record that a user has named the copy.
  if (request === 'Transfer' && hasUndoPeriod(copy, observed)) return patchSpec(DataCopy, copy, { discard: 'Force' })
  const volume = findVolume(copy, observed)
  if (volume === undefined || isErasedWithClaim(volume))
    return { do: 'patch', kind: DataCopy, object: copy, patch: { status: { role: 'Discarded' } }, logMessage }
  // An administrator may have reserved the volume for a claim, or bound it to one.
  const claimUid = volume.spec.claimRef?.uid
  if (heldBy(volume) || !claimUid || claimUid === observed.claim?.metadata.uid) return undefined
  return { ...patchSpec(PersistentVolume, volume, { persistentVolumeReclaimPolicy: 'Delete' }), logMessage }
}
