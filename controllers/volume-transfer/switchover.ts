/**
 * Rebinds the claims of a group. Pure. It cannot fail or be canceled. The old and the new volumes stay held until every
 * claim has been rebound, so no pod starts on a mix of them.
 */

import {
  DATA_REPLACED_AT,
  HELD_BY,
  KEEP_UNTIL,
  PREVIOUS_RECLAIM_POLICY,
  REPLACED_BY,
  REPLACED_VOLUME,
  SWITCHED_TOGETHER,
} from '../../crds/keys/volumes.ts'
import { PersistentVolume, PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import { transferOperation } from '../../crds/machine/volume-transfer.ts'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { describeSecondWriter, findUnfencedCopy } from '../../lib/domain/data-copies/second-writer.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { claimReference } from '../persistent-volumes/plan.ts'
import { formatSwitchedVolumes } from './kept-volumes.ts'
import { isLost, keptVolume, type Members, type Observed, type Transfer, targetVolumeName } from './observed.ts'
import { endHold, patch, report, type Step, WAIT } from './steps.ts'
import { holdClaims, recreatePods, stopPods } from './stop-pods.ts'

/** Each stage is completed for all members before the next begins. */
const STAGES = [provideVolume, rebindClaim, releaseReplaced, restoreReclaimPolicy, endClaimHold, recreatePods]

export function switchOver(members: Members, observed: Observed): Step {
  return (
    // A claim that had no volume can get an empty one, and a pod, until it is rebound.
    holdClaims(members, observed) ??
    stopPods(members, observed) ??
    firstResult(STAGES, (stage) => firstResult(members, (member) => stage(member, observed))) ??
    reportSwitched(members[0], observed)
  )
}

function provideVolume(transfer: Transfer, observed: Observed): Step | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  if (claim === undefined) return undefined
  const volume = observed.getVolume(targetVolumeName(transfer))
  if (volume === undefined) return { do: 'create volume', transfer }
  if (volume.spec.claimRef?.uid === claim.metadata.uid) return undefined
  const annotations = { [REPLACED_BY]: null, [KEEP_UNTIL]: null, [SWITCHED_TOGETHER]: null }
  return patch(PersistentVolume, volume, { metadata: { annotations }, spec: { claimRef: claimReference(claim) } })
}

function rebindClaim(transfer: Transfer, observed: Observed): Step | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  const volumeName = targetVolumeName(transfer)
  if (claim === undefined || claim.spec.volumeName === volumeName) return undefined
  const replacement = transferOperation(transfer) === 'Move' ? {} : { [DATA_REPLACED_AT]: observed.now.toISOString() }
  const metadata = { annotations: { [REPLACED_VOLUME]: claim.spec.volumeName, ...replacement } }
  return patch(PersistentVolumeClaim, claim, { metadata, spec: { volumeName } })
}

/** With the transfer's UID in its claimRef, the binder releases the volume and gives it to no other claim. */
function releaseReplaced(transfer: Transfer, observed: Observed): Step | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  const volume = observed.getVolume(transfer.status?.sourceVolume)
  if (volume === undefined || volume.spec.claimRef?.uid !== claim?.metadata.uid) return undefined
  const expiry = new Date(observed.now.getTime() + UNDO_PERIOD_MS)
  const annotations = {
    [HELD_BY]: null,
    [REPLACED_BY]: targetVolumeName(transfer),
    [SWITCHED_TOGETHER]: formatSwitchedVolumes(transfer, observed),
    [KEEP_UNTIL]: transferOperation(transfer) === 'Move' ? expiry.toISOString() : null,
    [PREVIOUS_RECLAIM_POLICY]: volume.spec.persistentVolumeReclaimPolicy,
  }
  const spec = { claimRef: { uid: transfer.metadata.uid }, persistentVolumeReclaimPolicy: 'Retain' }
  return patch(PersistentVolume, volume, { metadata: { annotations }, spec })
}

/** Waits for the binder, because the agent removes a volume that is Released and has the policy Delete. */
function restoreReclaimPolicy({ spec, status }: Transfer, observed: Observed): Step | undefined {
  const volume = observed.getVolume(status?.targetVolume)
  const policy = volume?.metadata.annotations?.[PREVIOUS_RECLAIM_POLICY]
  if (!volume || !policy || !observed.getClaim(spec.claimName)) return undefined
  if (volume.status?.phase !== 'Bound') return WAIT
  const metadata = { annotations: { [PREVIOUS_RECLAIM_POLICY]: null } }
  return patch(PersistentVolume, volume, { metadata, spec: { persistentVolumeReclaimPolicy: policy } })
}

export function endClaimHold(transfer: Transfer, observed: Observed): Step | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  const volume = observed.getVolume(claim?.spec.volumeName)
  return volume && heldBy(volume) === transfer.metadata.uid ? endHold(PersistentVolume, volume) : undefined
}

export function reportSwitched(transfer: Transfer, observed: Observed): Step {
  const { machineName, sourceMachine, sourceVolume, progress } = transfer.status ?? {}
  const kept = keptVolume(transfer, observed)
  const hasReplacedData = kept !== undefined
  const parts = [`the data is on ${machineName}`]
  if (progress?.note) parts.push(progress.note)
  const retention = transfer.spec.discardReplaced ? 'will be deleted' : 'is kept for seven days'
  if (hasReplacedData && sourceMachine) parts.push(`the source on ${sourceMachine} ${retention}`)
  else if (kept && isLost(kept, observed))
    parts.push(`it replaces persistentvolume/${sourceVolume}, whose data is unavailable`)
  else if (hasReplacedData) parts.push(`the replaced data is kept in persistentvolume/${sourceVolume}`)
  const unfenced = findUnfencedCopy(transfer, observed.listCopies(), observed.getClaimScope().workloads)
  if (unfenced) parts.push(describeSecondWriter(unfenced))
  if (observed.getClaim(transfer.spec.claimName) === undefined) parts.push('the claim was deleted meanwhile')
  return report(transfer, { phase: 'Succeeded', message: parts.join('; '), hasReplacedData })
}
