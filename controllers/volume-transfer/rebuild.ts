/**
 * Decides whether a declared replica whose machine was removed starts again on empty volumes. Pure.
 *
 * A rebuild is an ordinary reset, so the old volume is kept. It is requested only if the other members evidently have
 * the data, because an empty member can erase its peers or outvote them.
 */
import { findReplicaMembership, type Membership, memberClaimName } from '../../crds/kubernetes/replicated-claims.ts'
import { directoryMachine, restoredRevision } from '../../crds/machine/volume-directories.ts'
import { type Copy, isDiskAbsent, isRolledBack } from '../../lib/domain/data-copies/copies.ts'
import { listOtherMembers, type OtherMember } from '../../lib/domain/workloads/other-members.ts'
import { findApplication } from './application.ts'
import {
  draftTransfer,
  findRunningTransfer,
  listClaimNames,
  planRetry,
  type TransferRequest,
} from './member-transfers.ts'
import { boundVolume, findVolumeCopy, hasMachine, isGone, isLost, type Observed } from './observed.ts'
import { placeClaims } from './place-claims.ts'
import { createMemberLookups } from './replica-machines.ts'

export interface Rebuild extends TransferRequest {
  /** For the copy's `status.rebuildMessage`. */
  readonly message: string
  readonly reason: NonNullable<Copy['status']>['rebuildReason']
}

/** Returns undefined unless the copy is that of a declared replica on a removed machine. */
export function planRebuild(copy: Copy, observed: Observed): Rebuild | undefined {
  const member = findReplicaMembership(copy.spec.owner, observed.getClaimScope().workloads)
  if (member === undefined || member.set.metadata.deletionTimestamp) return undefined
  const others = listOtherMembers(member, createMemberLookups(observed))
  const isRemoved = findRemovedCopy(member, observed)?.metadata.name === copy.metadata.name
  if (!isRemoved || others.length === 0) return undefined

  const removed = others.filter(({ ordinal }) => findRemovedCopy({ ...member, ordinal }, observed))
  const survivors = others.filter((other) => !removed.includes(other))
  const refuse = (cause: string): Rebuild => ({
    reason: 'Manual',
    message: `it is not rebuilt automatically, because ${cause}`,
  })
  const obstacle = findVolumeObstacle(member, observed)
  if (obstacle) return refuse(obstacle)
  if (removed.length > 0 && survivors.length <= removed.length + 1)
    return refuse('half or more of the members have lost their machines')

  const predecessor = removed.find(({ ordinal }) => ordinal < member.ordinal)
  const awaited = findAwaited(member, survivors, observed) ?? (predecessor && `the rebuild of ${predecessor.name}`)
  if (awaited) return waitFor(awaited)
  const mayHaveNewestData = copy.status?.state !== 'Missing' && !hasSurvivor(copy, observed)
  if (mayHaveNewestData)
    return refuse('all other members have restarted since its machine was lost, and may lack its last writes')
  return requestReset(member, observed)
}

/** Whether another member has kept running through the loss of the copy's machine, unlike in a site-wide outage. */
export function hasSurvivor({ spec, status }: Copy, observed: Observed): boolean {
  if (status?.hasSurvivor) return true
  const member = findReplicaMembership(spec.owner, observed.getClaimScope().workloads)
  const others = member ? listOtherMembers(member, createMemberLookups(observed)) : []
  return others.some((other) => other.isHealthy && hasRunSince(other, status?.unreachableTime))
}

function waitFor(awaited: string, reason: Rebuild['reason'] = 'Waiting'): Rebuild {
  return { reason, message: `its rebuild on an empty volume is waiting for ${awaited}` }
}

function findRemovedCopy(member: Membership, observed: Observed): Copy | undefined {
  const volume = boundVolume(memberClaimName(member), observed)
  const copy = volume && findVolumeCopy(volume, observed)
  if (!volume || !copy) return undefined
  const machine = observed.machines.find(({ metadata }) => metadata.name === copy.spec.machineName)
  if (machine === undefined) return copy
  // The replacement of a removed machine often has the same name.
  const isReplacement =
    Date.parse(machine.metadata.creationTimestamp ?? '') > Date.parse(volume.metadata.creationTimestamp ?? '')
  return isReplacement && copy.status?.state === 'Missing' && !isDiskAbsent(copy) ? copy : undefined
}

function findVolumeObstacle(member: Membership, observed: Observed): string | undefined {
  const own = listClaimNames(member)
  const foreign = findApplication(own, observed).claimNames.find((name) => !own.includes(name))
  if (foreign) return `its pods also use pvc/${foreign}, which is not a replica`
  for (const name of own) {
    const volume = boundVolume(name, observed)
    const machine = volume && directoryMachine(volume)
    if (!volume || !machine) return `pvc/${name} has no volume that Flotilla has provisioned`
    if (observed.getClaim(name)?.metadata.deletionTimestamp) return `pvc/${name} is being deleted`
    if (!isGone(volume, observed)) return `pvc/${name} of the same member has data on ${machine}`
    if (restoredRevision(volume) !== undefined) return "its volume's record comes from a restored backup of the server"
  }
  return undefined
}

function findAwaited(member: Membership, survivors: readonly OtherMember[], observed: Observed): string | undefined {
  const running = findRunningTransfer(member.set, observed)
  if (running) return `volumetransfer/${running.metadata.name}`
  const unhealthy = survivors.find(({ isHealthy, ordinal }) => !isHealthy || !hasData({ ...member, ordinal }, observed))
  if (unhealthy) return `${unhealthy.name} to be healthy`
  // The pod is deleted when the lease expires. By then, a machine that failed at the same time is known to be lost.
  const oldPod = observed
    .listClaimPods(memberClaimName(member))
    .find(({ spec }) => spec.nodeName && !hasMachine(spec.nodeName, observed))
  return oldPod && `pod ${oldPod.metadata.name} to be deleted from ${oldPod.spec.nodeName}`
}

function hasData(member: Membership, observed: Observed): boolean {
  return listClaimNames(member).every((name) => {
    const volume = boundVolume(name, observed)
    if (volume === undefined || isLost(volume, observed)) return false
    const copy = findVolumeCopy(volume, observed)
    return copy === undefined || !isRolledBack(copy)
  })
}

/** The machines' conditions do not show a site-wide outage, because no controller runs during it. */
function hasRunSince({ pod }: OtherMember, time = ''): boolean {
  const containers = pod?.status?.containerStatuses ?? []
  const startTimesMs = containers.map(({ state }) => Date.parse(state?.running?.startedAt ?? ''))
  return containers.length > 0 && startTimesMs.every((startMs) => startMs <= Date.parse(time))
}

function requestReset(member: Membership, observed: Observed): Rebuild {
  const [claimName = ''] = listClaimNames(member)
  const reset = draftTransfer('rebuild', { claimName, empty: true }, observed)
  const { name } = reset.metadata
  const earlier = observed.transfers.find(({ metadata }) => metadata.name === name)
  if (earlier) {
    return {
      ...waitFor(`a retry of volumetransfer/${name}: ${earlier.status?.message}`),
      ...planRetry(earlier, observed),
    }
  }
  const placement = placeClaims([reset], observed)
  if ('refusal' in placement) return waitFor(`a suitable machine: ${placement.refusal}`, 'NoSuitableMachine')
  return { ...waitFor(`volumetransfer/${name}`), create: reset }
}
