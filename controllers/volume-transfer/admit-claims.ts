/** Collects the transfers that switch together, and checks whether they can succeed. Pure. */
import { controllerOf } from '../../crds/kind/owners.ts'
import { isReachableFrom } from '../../crds/machine/volume-affinity.ts'
import { directoryMachine, directoryState, usedBytes } from '../../crds/machine/volume-directories.ts'
import { bringsOwnData, type TransferStatus, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { findMemberFailure, findRefusal } from './failures.ts'
import {
  boundVolume,
  findMemberUids,
  findReverted,
  findTransfer,
  hasMachine,
  hasReadyMachine,
  isLost,
  keptVolume,
  type Members,
  type Observed,
  phaseAgeMs,
  type Transfer,
} from './observed.ts'
import { findApplication, placeClaims } from './place-claims.ts'
import { FINALIZER, fail, report, type Step, WAIT } from './steps.ts'

/** How long a group waits for its next member. */
const GROUP_TIMEOUT_MS = 30_000
/** How long a transfer without a group waits for those of its application's other claims. */
const SIBLING_TIMEOUT_MS = 5_000

/** The first member to be admitted becomes the leader. */
export function admitClaim(transfer: Transfer, observed: Observed): Step {
  const members = collectMembers(transfer, observed)
  const refusal =
    findGroupFailure(transfer, observed) ??
    findMemberFailure(members, (member) => findRefusal(member, observed) ?? findClaimRefusal(member, observed))
  if (refusal) return fail(transfer, refusal)

  const waitedMs = Math.min(...members.map((member) => phaseAgeMs(member, observed)))
  const absent = findAbsentClaims(transfer, observed).join(', ')
  if (absent && waitedMs > GROUP_TIMEOUT_MS)
    return fail(transfer, `its group has no transfer of ${absent}; create all transfers of a group together`)
  if (absent || members.some(({ metadata }) => !metadata.finalizers?.includes(FINALIZER))) return WAIT

  const placement = findPartialRevert(members, observed) ?? placeClaims(members, observed)
  if ('refusal' in placement) {
    const mayBeJoined = placement.lacksMembers && !transfer.spec.group && waitedMs < SIBLING_TIMEOUT_MS
    return mayBeJoined ? WAIT : fail(transfer, placement.refusal)
  }
  const { machineName } = placement
  const arrived = members.find((member) => buildFirstStatus(member, observed).sourceMachine === machineName)
  if (arrived) return report(arrived, { phase: 'Succeeded', message: `the data is already on ${machineName}` })
  const uids = members.map(({ metadata }) => metadata.uid ?? '')
  return report(transfer, { ...buildFirstStatus(transfer, observed), machineName, members: uids })
}

/** The part of the first status that differs between the members of a group. */
export function buildFirstStatus(transfer: Transfer, observed: Observed): TransferStatus {
  const { claimName, backupName, revertTransferName } = transfer.spec
  if (transfer.spec.import) return { phase: 'Copying', totalBytes: transfer.spec.import.sizeBytes }
  if (backupName) {
    const { totalBytes, setID, snapshotTime } = observed.getBackup(backupName)?.status ?? {}
    return { phase: 'Copying', totalBytes, setID, backupTime: snapshotTime }
  }
  if (revertTransferName)
    return { phase: 'Copying', targetVolume: findReverted(transfer, observed)?.status?.sourceVolume }
  const volume = boundVolume(claimName, observed)
  return {
    phase: 'Copying',
    sourceMachine: volume && directoryMachine(volume),
    sourceVolume: volume?.metadata.name,
    totalBytes: volume && usedBytes(volume),
  }
}

/** The members that await admission, one per claim. Transfers without a group join those of the same application. */
function collectMembers(transfer: Transfer, observed: Observed): Members {
  const { claimName = '', group } = transfer.spec
  const { claimNames } = group ?? findApplication([claimName], observed)
  const pending = listGroup(transfer, observed).filter((other) => findMemberUids(other, observed) === undefined)
  const followers = [...new Set(claimNames)]
    .filter((name) => name !== claimName)
    .flatMap((name) => pending.find(({ spec }) => spec.claimName === name) ?? [])
  return [transfer, ...followers]
}

function listGroup({ spec }: Transfer, { transfers }: Observed): Transfer[] {
  return transfers.filter((other) => other.spec.group?.name === spec.group?.name)
}

function findAbsentClaims(transfer: Transfer, observed: Observed): string[] {
  const present = listGroup(transfer, observed).map(({ spec }) => spec.claimName)
  return (transfer.spec.group?.claimNames ?? []).filter((name) => !present.includes(name))
}

function findGroupFailure(transfer: Transfer, observed: Observed): string | undefined {
  const { group } = transfer.spec
  if (group === undefined) return undefined
  const transfers = listGroup(transfer, observed)
  if (transfers.some(({ status }) => status?.members))
    return `the group ${group.name} has already been used; choose another name`
  const claimLists = new Set(transfers.map(({ spec }) => spec.group?.claimNames.toSorted().join()))
  if (claimLists.size > 1) return `the transfers of the group ${group.name} must list the same claimNames`
  return transfers.find(({ status }) => status?.phase === 'Failed')?.status?.message
}

function findClaimRefusal(transfer: Transfer, observed: Observed): string | undefined {
  const claim = observed.getClaim(transfer.spec.claimName)
  if (claim?.metadata.deletionTimestamp) return 'the claim is being deleted'
  if (claim && controllerOf(claim.metadata)?.kind === 'Pod') return 'the claim is ephemeral: it is deleted with its pod'
  if (bringsOwnData(transfer)) return undefined
  if (claim === undefined) return 'the claim does not exist'
  const isMove = transferOperation(transfer) === 'Move'
  return isMove ? findSourceRefusal(transfer, observed) : findKeptVolumeRefusal(transfer, observed)
}

function findSourceRefusal({ metadata, spec }: Transfer, observed: Observed): string | undefined {
  const volume = boundVolume(spec.claimName, observed)
  if (volume === undefined) return 'the claim has no volume'
  const source = directoryMachine(volume)
  if (source === undefined) return 'only a volume that Flotilla has provisioned can be moved'
  const instead = `to use a backup instead, run: flotilla volume restore pvc/${spec.claimName} -n ${metadata.namespace}`
  if (!hasMachine(source, observed)) return `machine ${source} had the data and has been removed; ${instead}`
  if (!hasReadyMachine(source, observed)) return `machine ${source} has the data and is not ready; ${instead}`
  return directoryState(volume) === 'Missing' ? `the directory is missing on ${source}; ${instead}` : undefined
}

/** Why a revert cannot bind the replaced volume again. */
export function findKeptVolumeRefusal(revert: Transfer, observed: Observed): string | undefined {
  const volume = keptVolume(findReverted(revert, observed), observed)
  if (volume === undefined) return 'the replaced data is no longer kept; restore a backup instead'
  if (!isLost(volume, observed)) return undefined
  const machine = directoryMachine(volume) ?? 'its machine'
  if (directoryState(volume) === 'Missing')
    return `the replaced data is missing on ${machine}; restore a backup instead`
  if (!observed.machines.some((one) => isReachableFrom(volume, one)))
    return `the replaced data was on ${machine}, which has been removed; revert an earlier transfer, or restore a backup`
  return `the replaced data is on ${machine}, which is not ready; start that machine, then try again`
}

/** Reverting only some claims of a group would combine data from different times. */
function findPartialRevert(members: Members, observed: Observed): { refusal: string; lacksMembers: true } | undefined {
  const reverted = members.flatMap((member) => findReverted(member, observed) ?? [])
  const omitted = reverted
    .flatMap(({ status }) => status?.members ?? [])
    .flatMap((uid) => findTransfer(uid, observed) ?? [])
    .find((other) => other.status?.sourceVolume && !reverted.includes(other))
  if (omitted === undefined) return undefined
  const advice = omitted.status?.hasReplacedData
    ? `revert volumetransfer/${omitted.metadata.name} in the same group`
    : 'its replaced data is no longer kept, so restore a backup instead'
  return { refusal: `pvc/${omitted.spec.claimName} was switched at the same time; ${advice}`, lacksMembers: true }
}
