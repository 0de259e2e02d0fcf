/** Finds the members and the backup that may have a copy's data outside its machine. Pure. */
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import {
  type ClaimOwner,
  declaresReplicas,
  findMembership,
  formatDeclareCommand,
} from '../../../crds/kubernetes/replicated-claims.ts'
import { abbreviateList } from '../../util/text.ts'
import { findLastWithData, isOfReplacedData, listBackupsOfCopy } from '../backups/copy-backups.ts'
import { listOtherMembers, type MemberLookups, type OtherMember } from '../workloads/other-members.ts'
import type { Copy } from './copies.ts'

const MAX_NAMED_MEMBERS = 5

/** Each lookup omits what the reader may not see. */
export interface RedundancySources extends MemberLookups {
  readonly listSets: (namespace: string) => readonly ClaimOwner[]
  readonly listBackups: (namespace: string) => readonly Readonly<VolumeBackup>[]
}

export interface Peers {
  readonly set: ClaimOwner
  /** Never empty. */
  readonly members: readonly OtherMember[]
}

/** The other members of the claim's StatefulSet, except those that would be lost with the same machine. */
export function findPeers({ spec: { owner, machineName } }: Copy, sources: RedundancySources): Peers | undefined {
  const membership = owner.kind === 'Unit' ? undefined : findMembership(owner, sources.listSets(owner.namespace))
  if (membership === undefined) return undefined
  const members = listOtherMembers(membership, sources).filter(({ pod }) => pod?.spec.nodeName !== machineName)
  return members.length > 0 ? { set: membership.set, members } : undefined
}

export function hasHealthyReplica(peers: Peers | undefined): boolean {
  return peers !== undefined && declaresReplicas(peers.set) && peers.members.some(({ isHealthy }) => isHealthy)
}

export function describePeers({ set, members }: Peers): string {
  const labels = members.map(({ name, isHealthy }) => `${name} (${isHealthy ? 'healthy' : 'not healthy'})`)
  const names = abbreviateList(labels, MAX_NAMED_MEMBERS)
  if (declaresReplicas(set)) return `it is replicated to ${names}`
  return `its StatefulSet also has ${names}, and if the members are replicas, declare that with "${formatDeclareCommand(set)}"`
}

/** Clauses about a current copy. Empty if nothing else can have its data. */
export function describeRedundancy(copy: Copy, sources: RedundancySources): string[] {
  const peers = findPeers(copy, sources)
  const backups = listBackupsOfCopy(copy, sources.listBackups(copy.spec.owner.namespace))
  const backup = findLastWithData(backups.filter((each) => !isOfReplacedData(each, copy)))
  const clauses = peers ? [describePeers(peers)] : []
  if (backup && !hasHealthyReplica(peers))
    clauses.unshift(`its backup of ${backup.status?.snapshotTime} lacks the later writes`)
  return clauses
}
