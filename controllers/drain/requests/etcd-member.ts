/** The steps that remove the etcd member of a machine that is also a server. Pure. */
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import {
  checkMemberRemoval,
  checkServerRemoval,
  displayName,
  isVoter,
} from '../../../lib/domain/server-api/membership.ts'
import { isMarkedUnknown } from '../../machine-lifecycle/plan.ts'
import { fail, type Incomplete, type Observed } from './steps.ts'

/** Agents poll the list of servers every 30 s. One that knows only the removed server would be cut off for good. */
const DISCOVERY_SECONDS = 40

function findMember({ etcdMember }: DrainRequest, { etcd }: Observed): MemberReport | undefined {
  return etcd?.members.find(({ id }) => id === etcdMember)
}

/** Fails a new request before it has any effect. Once it is accepted, the failure of another member only delays it. */
export function checkQuorum(request: DrainRequest, observed: Observed): Incomplete | undefined {
  const { machine, etcd } = observed
  if (request.etcdMember === undefined || requestStatus(machine)) return undefined
  if (etcd === undefined) return fail('etcdMember is set, but the servers do not manage etcd')
  const member = findMember(request, observed)
  if (member === undefined) return fail(`etcd has no member with the ID ${request.etcdMember}`)
  const accepted = etcd.machines.filter((other) => requestStatus(other) !== undefined)
  const refusal = checkServerRemoval(etcd.members, member, accepted)
  return refusal === undefined ? undefined : fail(refusal)
}

/** Precedes the drain, which may need the replacement that this member keeps from joining. */
export function removeUnreachableMember(request: DrainRequest, observed: Observed): Incomplete | undefined {
  return findMember(request, observed)?.answers === false ? removeMember(request, observed) : undefined
}

export function removeMember(request: DrainRequest, observed: Observed): Incomplete | undefined {
  const member = findMember(request, observed)
  if (member === undefined) return undefined
  const members = observed.etcd?.members ?? []
  const subject = `etcd member ${displayName(member)}`
  const refusal = checkMemberRemoval(members, member)
  if (refusal !== undefined) return { phase: 'Removing', message: `waiting to remove ${subject}: ${refusal}` }
  if (member.answers && !members.some((other) => other !== member && isKnownToAgents(other)))
    return { phase: 'Removing', message: 'waiting for the machines to discover the other servers' }
  return { phase: 'Removing', message: `removing ${subject}`, action: { do: 'remove member', id: member.id } }
}

function isKnownToAgents(member: MemberReport): boolean {
  return isVoter(member) && member.answers && (member.observedSeconds ?? DISCOVERY_SECONDS) >= DISCOVERY_SECONDS
}

/** Both its member and its agent are gone. A drain would wait forever for the agent to stop its pods. */
export function isLostServer(request: DrainRequest, observed: Observed): boolean {
  const isMemberGone = request.etcdMember !== undefined && findMember(request, observed) === undefined
  return isMemberGone && isMarkedUnknown(observed.machine)
}
