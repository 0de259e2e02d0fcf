/** Completes a group of claim transfers, checks whether it can succeed, and starts it. Pure. */

import { SOLE_REQUEST, TRANSFER_FINALIZER } from '../../crds/keys/volumes.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { directoryMachine, usedBytes } from '../../crds/machine/volume-directories.ts'
import { createsMissingClaim, type TransferStatus, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { isDiskAbsent } from '../../lib/domain/data-copies/copies.ts'
import { findUnmountedData } from '../../lib/domain/workloads/container-files.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import type { Refusal } from './choose-machine.ts'
import { CANCELED, findMemberFailure, findRefusal } from './failures.ts'
import { findKeptVolumeRefusal, findRevertedVolume } from './kept-volumes.ts'
import { collectMembers, draftMissingMembers, findAbsentClaims, findGroupFailure, findRequest } from './members.ts'
import {
  boundVolume,
  describeUnusable,
  findVolumeCopy,
  hasMachine,
  hasReadyMachine,
  isMissing,
  type Members,
  type Observed,
  phaseAgeMs,
  type Transfer,
} from './observed.ts'
import { awaitsRecords } from './pending-records.ts'
import { placeGroup } from './replicas.ts'
import { fail, report, type Step, WAIT } from './steps.ts'

/** How long a group waits for its next member. */
const GROUP_TIMEOUT_MS = 30_000
/** How long a transfer without a group waits for its client to create those of the application's other claims. */
const SIBLING_TIMEOUT_MS = 5_000

/** The first member to be admitted becomes the leader. An added member leaves that to the requested one. */
export function admitClaim(transfer: Transfer, observed: Observed): Step {
  const request = findRequest(transfer, observed)
  if (request && request.status?.phase === undefined) return WAIT
  if (awaitsRecords(transfer, observed)) return WAIT
  const members = collectMembers(transfer, observed)
  const refusal = findGroupFailure(transfer, observed) ?? findMemberRefusal(members, observed)
  if (refusal) return fail(transfer, refusal)

  const waitedMs = Math.min(...members.map((member) => phaseAgeMs(member, observed)))
  const absent = findAbsentClaims(transfer, observed).join(', ')
  if (absent && waitedMs > GROUP_TIMEOUT_MS)
    return fail(transfer, `its group has no transfer of ${absent}; create all transfers of a group together`)
  if (absent || members.some(({ metadata }) => !metadata.finalizers?.includes(TRANSFER_FINALIZER))) return WAIT

  const isRequestComplete = members.some(({ metadata, spec }) => spec.group || metadata.annotations?.[SOLE_REQUEST])
  return admitMembers(members, !isRequestComplete && waitedMs < SIBLING_TIMEOUT_MS, observed)
}

/** The missing members are checked as drafts, so that a refused request creates none. */
function admitMembers(members: Members, mayBeJoined: boolean, observed: Observed): Step {
  const [leader] = members
  const refuse = ({ refusal, lacksMembers }: Refusal): Step =>
    lacksMembers && mayBeJoined ? WAIT : fail(leader, refusal)
  const drafts = draftMissingMembers(members, observed)
  if ('refusal' in drafts) return refuse(drafts)
  const complete: Members = [...members, ...drafts]
  const refusal = findMemberRefusal(complete, observed)
  const placement = refusal ? { refusal } : placeGroup(complete, observed)
  if ('refusal' in placement) return refuse(placement)

  const { machineName } = placement
  const hasArrived = (member: Transfer): boolean => buildFirstStatus(member, observed).sourceMachine === machineName
  const draft = drafts.find((member) => !hasArrived(member))
  if (draft) return mayBeJoined ? WAIT : addMember(draft, leader, observed)
  const arrived = members.find(hasArrived)
  if (arrived) return report(arrived, { phase: 'Succeeded', message: `the data is already on ${machineName}` })
  const uids = members.map(({ metadata }) => metadata.uid ?? '')
  return report(leader, { ...buildFirstStatus(leader, observed), ...placement, members: uids })
}

function addMember(draft: Transfer, leader: Transfer, { transfers }: Observed): Step {
  const earlier = transfers.find(({ metadata }) => metadata.name === draft.metadata.name)
  if (earlier) return fail(leader, `pvc/${draft.spec.claimName}: ${earlier.status?.message ?? CANCELED}`)
  return { do: 'add member', leader, transfer: draft }
}

/** The part of the first status that differs between the members of a group. */
export function buildFirstStatus(transfer: Transfer, observed: Observed): TransferStatus {
  const { claimName, backupName } = transfer.spec
  if (transfer.spec.import) return { phase: 'Copying', totalBytes: transfer.spec.import.sizeBytes }
  if (backupName) {
    const { totalBytes, setID, snapshotTime } = observed.getBackup(backupName)?.status ?? {}
    return { phase: 'Copying', totalBytes, setID, backupTime: snapshotTime }
  }
  if (transfer.spec.empty) return { phase: 'Copying' }
  if (transferOperation(transfer) === 'Revert')
    return { phase: 'Copying', targetVolume: findRevertedVolume(transfer, observed)?.metadata.name }
  const volume = boundVolume(claimName, observed)
  return {
    phase: 'Copying',
    sourceMachine: volume && directoryMachine(volume),
    sourceVolume: volume?.metadata.name,
    totalBytes: volume && usedBytes(volume),
  }
}

function findMemberRefusal(members: Members, observed: Observed): string | undefined {
  return findMemberFailure(members, (member) => findRefusal(member, observed) ?? findClaimRefusal(member, observed))
}

function findClaimRefusal(transfer: Transfer, observed: Observed): string | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  if (claim?.metadata.deletionTimestamp) return 'the claim is being deleted'
  if (claim && controllerOf(claim.metadata)?.kind === 'Pod') return 'the claim is ephemeral: it is deleted with its pod'
  if (claim === undefined && !createsMissingClaim(transfer)) return 'the claim does not exist'
  const operation = transferOperation(transfer)
  if (operation === 'Revert') return findKeptVolumeRefusal(transfer, observed)
  return operation === 'Move' ? findSourceRefusal(transfer, observed) : undefined
}

function findSourceRefusal({ metadata, spec }: Transfer, observed: Observed): string | undefined {
  const volume = boundVolume(spec.claimName, observed)
  if (volume === undefined) return 'the claim has no volume'
  const source = directoryMachine(volume)
  if (source === undefined)
    return 'only a volume that Flotilla has provisioned can be moved; stop the application, back the claim up, and restore it with --to'
  const instead = `to use a backup instead, run: flotilla volume restore pvc/${spec.claimName} -n ${metadata.namespace}`
  if (!hasMachine(source, observed)) return `machine ${source} had the data and has been removed; ${instead}`
  if (!hasReadyMachine(source, observed))
    return `machine ${source} has the data and ${describeUnusable(source, observed)}; ${instead}`
  const unmounted = observed
    .listClaimPods(spec.claimName)
    .flatMap((pod) => (isActive(pod) && findUnmountedData(pod)) || [])
  if (unmounted[0]) return `the move would leave data behind: ${unmounted[0].message}`
  const copy = findVolumeCopy(volume, observed)
  if (copy && isDiskAbsent(copy)) return `its disk is not mounted on ${source}; mount it and try again, or, ${instead}`
  return isMissing(volume, observed) ? `the directory is missing on ${source}; ${instead}` : undefined
}
