/** The rules for changing the members of the managed etcd, and for finding the member of a machine. Pure. */

import type { Machine } from '../../../crds/machine/machine.ts'
import { hostOfMemberName } from '../diagnosis/report.ts'
import { activeRequest } from '../machines/drain-request.ts'
import type { MemberReport } from './control-plane.ts'

export type MemberHealth = Pick<MemberReport, 'id' | 'name' | 'role' | 'answers'>

export function isVoter({ role }: Pick<MemberReport, 'role'>): boolean {
  return role === 'leader' || role === 'member'
}

/** A member has no name until its etcd has started. */
export function displayName({ id, name }: MemberHealth): string {
  return name || id
}

export function quorumSize(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1
}

/** How many more members may fail. Negative without a quorum. */
export function countTolerableFailures(members: readonly MemberHealth[]): number {
  const voters = members.filter(isVoter)
  return voters.filter(({ answers }) => answers).length - quorumSize(voters.length)
}

/** Returns why `target` cannot be removed, if so. A quorum of the remaining members must be healthy. */
export function checkMemberRemoval(members: readonly MemberHealth[], target: MemberHealth): string | undefined {
  if (!isVoter(target)) return undefined
  const remaining = members.filter((member) => member.id !== target.id && isVoter(member))
  if (remaining.length === 0) return `${target.name} is the only voting member, so removing it would destroy the store`
  if (countTolerableFailures(remaining) >= 0) return undefined
  const unreachable = remaining.filter(({ answers }) => !answers).map(({ name }) => name)
  const verb = unreachable.length === 1 ? 'does' : 'do'
  const pronoun = unreachable.length === 1 ? 'it' : 'them'
  return `of the ${remaining.length} remaining members, a quorum of ${quorumSize(remaining.length)} must respond, but ${unreachable.join(', ')} ${verb} not: all writes would fail. Bring ${pronoun} back first, or remove ${pronoun} instead`
}

/** Like `checkMemberRemoval`, but assumes that the removals in progress on `machines` complete first. */
export function checkServerRemoval(
  members: readonly MemberHealth[],
  target: MemberHealth,
  machines: readonly Readonly<Machine>[],
): string | undefined {
  const requested = machines.map((machine) => activeRequest(machine)?.etcdMember)
  const leaving = members.filter(({ id }) => id !== target.id && requested.includes(id))
  const staying = members.filter((member) => !leaving.includes(member))
  const refusal = checkMemberRemoval(staying, target)
  if (refusal === undefined || leaving.length === 0) return refusal
  return `after the removal of ${leaving.map(displayName).join(', ')}, which is in progress, ${refusal}`
}

/** Undefined if the quorum tolerates as many failures without `target`, or if its removal would be refused. */
export function describeLostTolerance(members: readonly MemberHealth[], target: MemberHealth): string | undefined {
  const remaining = members.filter((member) => member.id !== target.id && isVoter(member))
  const tolerated = countTolerableFailures(remaining)
  const isAsTolerant = tolerated > 0 && tolerated >= countTolerableFailures(members)
  if (tolerated < 0 || isAsTolerant) return undefined
  const size = remaining.length === 1 ? '1 member' : `${remaining.length} members`
  const effect =
    tolerated === 0 ? 'one more failure loses its quorum' : `its quorum tolerates the loss of only ${tolerated}`
  return `etcd will have ${size}, and ${effect}; to add a server: flotilla machine add --server HOST`
}

/** The addresses or DNS names in a member's URLs. */
export function listMemberHosts({ peerUrls, clientUrls }: MemberReport): string[] {
  return [...peerUrls, ...clientUrls].map((url) => new URL(url).hostname.replace(/^\[|\]$/g, ''))
}

/** Either can differ: the address behind NAT or on a separate network, and the host name after a rename. */
const MATCH_SCORES = { address: 2, hostname: 1 }

function scoreMatch(member: MemberReport, { status }: Readonly<Machine>): number {
  const known = (status?.addresses ?? []).map(({ address }) => address)
  const hasAddress = listMemberHosts(member).some((host) => known.includes(host))
  const hasHostname = known.includes(hostOfMemberName(member.name))
  return (hasAddress ? MATCH_SCORES.address : 0) + (hasHostname ? MATCH_SCORES.hostname : 0)
}

function selectBest<T>(candidates: readonly T[], score: (candidate: T) => number): T[] {
  const best = Math.max(1, ...candidates.map(score))
  return candidates.filter((candidate) => score(candidate) === best)
}

/** The machines on which the member may run. More than one means that it is unknown which. */
export function findHostMachines(member: MemberReport, machines: readonly Readonly<Machine>[]): Readonly<Machine>[] {
  return selectBest(machines, (machine) => scoreMatch(member, machine))
}

/** The members that may run on `machine`, which is one of `machines`. */
export function findHostedMembers(
  machine: Readonly<Machine>,
  members: readonly MemberReport[],
  machines: readonly Readonly<Machine>[],
): MemberReport[] {
  const candidates = members.filter((member) => findHostMachines(member, machines).includes(machine))
  return selectBest(candidates, (member) => scoreMatch(member, machine))
}
