/**
 * Moves a declared replica that cannot start because its volume is beside another member, as after a restore with too
 * few ready machines. Pure. Only a member without a machine is moved, so the database loses no running member.
 */

import { SEPARATION } from '../../crds/keys/volumes.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { findReplicaMembership, type Membership, memberPodName } from '../../crds/kubernetes/replicated-claims.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { listOtherMembers, mayBeRepelled } from '../../lib/domain/workloads/other-members.ts'
import { claimNames } from '../scheduler/volume-claims.ts'
import { findApplication } from './application.ts'
import {
  draftTransfer,
  findRunningTransfer,
  listClaimNames,
  planRetry,
  type TransferRequest,
} from './member-transfers.ts'
import { boundVolume, isLost, type Observed, type Transfer } from './observed.ts'
import { placeClaims } from './place-claims.ts'
import { createMemberLookups } from './replica-machines.ts'
import { isOnMachine } from './stop-pods.ts'

export function planSeparation(pod: Readonly<Pod>, observed: Observed): TransferRequest {
  const member = mayBeRepelled(pod) ? findMember(pod, observed) : undefined
  if (!member || member.set.metadata.deletionTimestamp || findRunningTransfer(member.set, observed)) return {}
  const own = listClaimNames(member)
  const local = findApplication(own, observed).claimNames
  // Moving a claim that is not a replica would stop its other users.
  if (!local.every((name) => own.includes(name) && isBesideMember(name, member, observed))) return {}

  // A kept source would be the newest copy, which a revert would choose instead of the data from before the restore.
  const draftMove = (claimName: string): Transfer =>
    draftTransfer('separate', { claimName, discardReplaced: true }, observed)
  const [move, ...companions] = local.toSorted().map(draftMove)
  if (move === undefined || local.some((name) => isInUse(name, observed))) return {}
  if ('refusal' in placeClaims([move, ...companions], observed)) return {}
  const earlier = observed.transfers.find(({ metadata }) => metadata.name === move.metadata.name)
  if (earlier) return planRetry(earlier, observed)
  const annotations = { ...move.metadata.annotations, [SEPARATION]: 'true' }
  return { create: { ...move, metadata: { ...move.metadata, annotations } } }
}

/** The member can take its neighbor's place during the copy, if the neighbor's pod is recreated. */
export function isObsoleteSeparation({ metadata, spec, status }: Transfer, observed: Observed): boolean {
  const mayStopPods = status?.phase === 'Copying' || status?.phase === 'Stopping'
  return mayStopPods && metadata.annotations?.[SEPARATION] !== undefined && isInUse(spec.claimName, observed)
}

function isInUse(claimName: string | undefined, { listClaimPods }: Observed): boolean {
  return listClaimPods(claimName).some(isOnMachine)
}

function findMember(pod: Readonly<Pod>, observed: Observed): Membership | undefined {
  const { namespace, workloads } = observed.getClaimScope()
  return claimNames(pod)
    .flatMap((name) => findReplicaMembership({ namespace, name }, workloads) ?? [])
    .find((member) => memberPodName(member) === pod.metadata.name)
}

/** False for a volume that cannot be moved. */
function isBesideMember(claimName: string, member: Membership, observed: Observed): boolean {
  const volume = boundVolume(claimName, observed)
  const machineName = volume && directoryMachine(volume)
  if (!volume || !machineName || isLost(volume, observed)) return false
  return listOtherMembers(member, createMemberLookups(observed)).some(({ pod }) => pod?.spec.nodeName === machineName)
}
