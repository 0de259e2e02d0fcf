/** Chooses the member of a replicated StatefulSet that a backup pauses. Admission and the controller share it. Pure. */
import { claimOrdinal } from '../../../crds/backup/replica-backups.ts'
import { backupTimeMs, sourceFor, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import {
  findMembership,
  isPrimary,
  type Membership,
  memberPodName,
} from '../../../crds/kubernetes/replicated-claims.ts'
import { type Copy, copiesOf, findCurrent, isAvailable, isRolledBack } from '../data-copies/copies.ts'
import { isPodAvailable, readyForMs } from '../workloads/pod-state.ts'

type Claim = Readonly<PersistentVolumeClaim>

/** The objects of the set's namespace. */
export interface ReplicaFacts {
  readonly claims: readonly Claim[]
  readonly pods: readonly Readonly<Pod>[]
  readonly copies: readonly Copy[]
  /** The backups of all members' claims from the one template, newest first. */
  readonly history: readonly Readonly<VolumeBackup>[]
  readonly nowMs: number
}

export interface Candidate {
  readonly claim: Claim
  /** Unknown if no pod is labeled as the primary. */
  readonly role: 'Primary' | 'Standby' | 'Unknown' | 'Stopped'
}

interface Member {
  readonly claim: Claim
  readonly pod: Readonly<Pod> | undefined
  readonly copy: Copy | undefined
}

/** A readiness probe may pass before an emptied member has received the data, or a returning one has caught up. */
const REFILL_MS = 600_000
const CATCH_UP_MS = 120_000

/** The members that can be backed up, best first. The primary is listed only if no other member is. */
export function listBackupCandidates(membership: Membership<Readonly<StatefulSet>>, facts: ReplicaFacts): Candidate[] {
  const { set } = membership
  const members = listMembers(membership, facts)
  const filled = members.filter((member) => !isRefilling(member, facts))
  const intact = (filled.length > 0 ? filled : members).filter(hasIntactData)
  const ranked = intact.toSorted((a, b) => comparePreference(a, b, facts))
  const as = (role: Candidate['role'], chosen: readonly Member[]): Candidate[] =>
    chosen.map(({ claim }) => ({ claim, role }))
  if (set.spec.replicas === 0) return as('Stopped', ranked)

  const healthy = ranked.filter(({ pod }) => pod && isPodAvailable(pod))
  // The pod of a lost primary keeps its label.
  const primaries = members.filter(({ pod }) => pod && isPodAvailable(pod) && isPrimary(set, pod))
  if (primaries.length === 0) return as('Unknown', healthy)
  const standbys = healthy.filter((member) => !primaries.includes(member))
  return standbys.length > 0 ? as('Standby', standbys) : as('Primary', healthy)
}

function listMembers({ set, template }: Membership, { claims, pods, copies }: ReplicaFacts): Member[] {
  return claims.flatMap((claim) => {
    const membership = findMembership(claim.metadata, [set])
    if (membership?.template !== template) return []
    const pod = pods.find(({ metadata }) => metadata.name === memberPodName(membership))
    return { claim, pod, copy: findCurrent(copiesOf(copies, sourceFor(claim.metadata))) }
  })
}

function hasIntactData({ claim, copy }: Member): boolean {
  if (claim.metadata.deletionTimestamp || !claim.spec.volumeName) return false
  return copy === undefined || (isAvailable(copy) && !isRolledBack(copy))
}

/** When the member last started with an empty volume. */
function emptiedAtMs({ claim, copy }: Member): number {
  const origin = copy?.status?.origin
  return Date.parse(origin?.operation === 'Reset' ? origin.time : (claim.metadata.creationTimestamp ?? ''))
}

function isTakenOf(member: Member, backup: Readonly<VolumeBackup> | undefined): boolean {
  if (backup?.status?.machineName === undefined) return false
  return backup.spec.source.name === member.claim.metadata.name && backupTimeMs(backup) >= emptiedAtMs(member)
}

/** A member that does not run receives no data, however long ago it was emptied. */
function isRefilling(member: Member, { history, nowMs }: ReplicaFacts): boolean {
  if (member.pod === undefined && isTakenOf(member, history[0])) return false
  const emptiedMs = emptiedAtMs(member)
  const wasReset = member.copy?.status?.origin?.operation === 'Reset'
  const followsBackup = history.some((backup) => backupTimeMs(backup) < emptiedMs)
  return (wasReset || followsBackup) && (member.pod === undefined || nowMs - emptiedMs < REFILL_MS)
}

/** Staying with one member keeps the backups incremental. */
function comparePreference(a: Member, b: Member, { history, nowMs }: ReplicaFacts): number {
  const [last] = history
  const wasLast = (member: Member): boolean => isTakenOf(member, last)
  const isSettled = ({ pod }: Member): boolean => pod !== undefined && readyForMs(pod, nowMs) >= CATCH_UP_MS
  const hasNotFailed = (member: Member): boolean => !wasLast(member) || last?.status?.phase !== 'Failed'
  for (const isPreferred of [isSettled, hasNotFailed, wasLast])
    if (isPreferred(a) !== isPreferred(b)) return isPreferred(a) ? -1 : 1
  // The first member is usually the primary while the set runs, and the last one to stop.
  const ascending = (claimOrdinal(a.claim.metadata.name) ?? 0) - (claimOrdinal(b.claim.metadata.name) ?? 0)
  if (Boolean(a.pod) !== Boolean(b.pod)) return a.pod ? -1 : 1
  return a.pod ? -ascending : ascending
}
