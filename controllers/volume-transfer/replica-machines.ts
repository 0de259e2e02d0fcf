/** Finds the machines that a transfer avoids, so that declared replicas stay apart. Pure. */
import {
  findReplicaMembership,
  listSiblingClaims,
  type Membership,
  memberClaimName,
} from '../../crds/kubernetes/replicated-claims.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { isFinished } from '../../crds/machine/volume-transfer.ts'
import { listOtherMembers, type MemberLookups } from '../../lib/domain/workloads/other-members.ts'
import { boundVolume, type Observed } from './observed.ts'

export function createMemberLookups({ machines, getClaimScope }: Observed): MemberLookups {
  const { pods } = getClaimScope()
  return {
    findPod: (_, name) => pods.find(({ metadata }) => metadata.name === name),
    findMachine: (name) => machines.find(({ metadata }) => metadata.name === name),
  }
}

/** The machines that have or are receiving the data of another member. */
export function findReplicaMachines(claimNames: readonly string[], observed: Observed): Set<string> {
  const { namespace, workloads } = observed.getClaimScope()
  const memberships = claimNames.flatMap((name) => findReplicaMembership({ namespace, name }, workloads) ?? [])
  const occupied = new Set<string>()
  for (const membership of memberships) {
    for (const claimName of listOtherClaims(membership, observed)) {
      const volume = boundVolume(claimName, observed)
      const transfer = observed.transfers.find((one) => !isFinished(one) && one.spec.claimName === claimName)
      const podMachines = observed.listClaimPods(claimName).map(({ spec }) => spec.nodeName)
      for (const machine of [volume && directoryMachine(volume), transfer?.status?.machineName, ...podMachines])
        if (machine && !claimNames.includes(claimName)) occupied.add(machine)
    }
  }
  return occupied
}

/** The claims that a scale-down has left are ignored, unless the set is stopped or has only one member. */
function listOtherClaims(membership: Membership, observed: Observed): string[] {
  const members = listOtherMembers(membership, createMemberLookups(observed))
  if (members.length > 0) return members.map(({ ordinal }) => memberClaimName({ ...membership, ordinal }))
  return listSiblingClaims(membership, observed.listClaims()).map(({ metadata }) => metadata.name)
}
