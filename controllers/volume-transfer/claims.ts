/** Plans the phases of a group of claim transfers. Pure. */

import { NEWER_COPY } from '../../crds/keys/volumes.ts'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { heldBy, supersededBy } from '../../crds/machine/volume-directories.ts'
import {
  createsMissingClaim,
  isAwaitingMachine,
  transferOperation,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { awaitReplicas, DISRUPTION_TIMEOUT_MS } from './availability.ts'
import { CANCELED, findMachineFailure, findMemberFailure } from './failures.ts'
import { findKeptVolumeRefusal } from './kept-volumes.ts'
import { boundVolume, type Members, type Observed, phaseAgeMs, type Transfer } from './observed.ts'
import { isObsoleteSeparation } from './separation.ts'
import { fail, hold, report, type Step, WAIT } from './steps.ts'
import { holdClaims, isOnMachine, stopPods } from './stop-pods.ts'
import { switchOver } from './switchover.ts'

/** All members must be in the same phase. */
export function planClaims(members: Members, observed: Observed): Step {
  const [leader] = members
  const phase = leader.status?.phase
  if (phase === 'Switching') return switchOver(members, observed)
  const failure = findMemberFailure(members, (member) => findFailure(member, observed))
  if (failure) return fail(leader, failure)
  if (isObsoleteSeparation(leader, observed)) return { do: 'delete', kind: VolumeTransfer, object: leader }
  if (members.some(isAwaitingMachine)) return WAIT
  if (phase === 'Stopping') return planStopping(members, observed)
  if (phase === 'Finishing') return report(leader, { phase: 'Switching' })
  const hasBegunStopping = members.some((member) => holdsSource(member, observed))
  return (
    (hasBegunStopping ? undefined : awaitReplicas(members, observed)) ??
    firstResult(members, (member) => holdRevertedVolume(member, observed)) ??
    holdClaims(members, observed) ??
    report(leader, { phase: 'Stopping' })
  )
}

function holdsSource({ metadata, spec }: Transfer, observed: Observed): boolean {
  const volume = boundVolume(spec.claimName, observed)
  return volume !== undefined && heldBy(volume) === metadata.uid
}

function findFailure(transfer: Transfer, observed: Observed): string | undefined {
  if (transfer.metadata.deletionTimestamp) return CANCELED
  const machineFailure = findMachineFailure(transfer, observed)
  if (machineFailure) return machineFailure
  const claim = observed.getClaim(transfer.spec.claimName)
  if (claim?.metadata.deletionTimestamp) return 'the claim is being deleted'
  const operation = transferOperation(transfer)
  const needsClaim = !createsMissingClaim(transfer) || transfer.status?.phase === 'Finishing'
  if (needsClaim && claim === undefined) return 'the claim was deleted'
  if (operation === 'Revert') return findKeptVolumeRefusal(transfer, observed)
  return operation === 'Move' ? findSourceFailure(transfer, observed) : undefined
}

function findSourceFailure({ metadata, spec, status }: Transfer, observed: Observed): string | undefined {
  const volume = boundVolume(spec.claimName, observed)
  if (volume === undefined || volume.metadata.name !== status?.sourceVolume) return 'the claim has lost its volume'
  // The copy would be a new volume, which nothing holds back.
  if (supersededBy(volume) || volume.metadata.annotations?.[NEWER_COPY])
    return `the claim has newer data than the restored server knows; see: flotilla why pvc/${metadata.namespace}/${spec.claimName}`
  if (status.phase !== 'Finishing') return undefined
  const writer = observed
    .listClaimPods(spec.claimName)
    .find((pod) => isOnMachine(pod) && pod.status?.phase === 'Running')
  return writer && `pod ${writer.metadata.name} started during the final copy`
}

/** A held volume is not discarded. */
function holdRevertedVolume(transfer: Transfer, observed: Observed): Step | undefined {
  const volume = observed.getVolume(transfer.status?.targetVolume)
  return volume && heldBy(volume) !== transfer.metadata.uid ? hold(PersistentVolume, volume, transfer) : undefined
}

function planStopping(members: Members, observed: Observed): Step {
  const [leader] = members
  const stopping = stopPods(members, observed)
  if (stopping?.do === 'stop' && phaseAgeMs(leader, observed) > DISRUPTION_TIMEOUT_MS)
    return fail(leader, leader.status?.message ?? 'its pods could not be stopped')
  if (stopping) return stopping
  // The server can refuse a claim, so it is created while the group can still fail.
  const transfer = members.find(({ spec }) => observed.getClaim(spec.claimName) === undefined)
  return transfer ? { do: 'create claim', leader, transfer } : report(leader, { phase: 'Finishing' })
}
