/** The part of `flotilla machine remove` that concerns a machine that is also a server. */

import type { Machine } from '../../../crds/machine/machine.ts'
import { retry } from '../../../lib/async/retry.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { activeRequest } from '../../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission } from '../../../lib/domain/operations/client/permissions.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import { MEMBERS_PATH, type MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import { deleteMember, readMembers } from '../../../lib/domain/server-api/member-requests.ts'
import {
  countTolerableFailures,
  describeLostTolerance,
  displayName,
  findHostedMembers,
  findHostMachines,
  isVoter,
} from '../../../lib/domain/server-api/membership.ts'
import { printable } from '../../../lib/util/printable.ts'
import { awaitFailoverFromRemovedServer } from '../client/removed-server.ts'
import type { Session } from '../client/session.ts'
import { warnIfUnchecked } from '../volumes/unchecked.ts'

interface Fleet {
  readonly members: readonly MemberReport[]
  readonly machines: readonly Readonly<Machine>[]
}

interface ServerRemoval {
  /** Undefined if no member is to be removed. */
  readonly member?: MemberReport
  readonly warning?: string | undefined
}

/** Covers an election, a failover, and the 5 s for which etcd refuses changes after a member has connected. */
const SETTLE_TIMEOUT_MS = 60_000
/** A busy member may miss one probe, or return an outdated list. */
const RECHECK_DELAY_MS = 2_000

class QuorumError extends Error {}

/** Resolves with the member to remove along with the machine. The server decides whether the quorum allows that. */
export async function chooseMember(
  session: Session,
  name: string,
  isForced: boolean,
): Promise<MemberReport | undefined> {
  const { out, signal } = session
  const isRetryable = (error: unknown): boolean => error instanceof QuorumError
  const recheck = { attempts: 2, delayMs: RECHECK_DELAY_MS, isRetryable, signal }
  const fleet = await retry(() => readFleet(session), recheck).catch(ignoreApiError(403))
  // Admission names a member that stays, also to a user who may not list the members.
  if (fleet === undefined) {
    await warnIfUnchecked(session, `whether ${name} stays an etcd member, and you may not list the servers`)
    return undefined
  }

  const { member, warning } = planServerRemoval(name, fleet, isForced)
  if (member === undefined) {
    if (warning) out.warn(warning)
    else await warnIfUnchecked(session, `whether ${name} is the only server, which must not be erased`)
    return undefined
  }
  if (!(await hasPermission(session, { verb: 'delete', path: `${MEMBERS_PATH}/${member.id}` }))) {
    out.warn(`you may not remove etcd member ${displayName(member)}, so only the Machine is removed`)
    return undefined
  }

  // --force stores no request, which the server could have warned about.
  const isWarned = !isForced && (await hasFeature(session, 'DataWarnings'))
  const lostTolerance = describeLostTolerance(fleet.members, member)
  if (lostTolerance && !isWarned) out.warn(lostTolerance)
  return member
}

async function readFleet({ api, signal }: Session): Promise<Fleet> {
  const members = await readMembers(api, signal)
  if (members === undefined) return { members: [], machines: [] }
  if (countTolerableFailures(members) < 0)
    throw new QuorumError(
      'etcd has no quorum, so nothing can be removed: start the servers that "flotilla etcd status" lists as unreachable, or see "When most servers are lost" in the manual',
    )
  const { items: machines } = await listObjects(api, MACHINES, { signal })
  return { members, machines }
}

/** Pure. The fleet's only server stays. */
export function planServerRemoval(name: string, { members, machines }: Fleet, isForced: boolean): ServerRemoval {
  const machine = machines.find(({ metadata }) => metadata.name === name)
  const candidates = machine ? findHostedMembers(machine, members, machines) : []
  const [member] = candidates
  if (member === undefined) return {}
  const remaining = members.filter((other) => other !== member && isVoter(other))
  if (remaining.length === 0) return {}

  // Following a removal that was requested with --keep-server must not widen it.
  const request = machine && activeRequest(machine)
  if (request?.remove && request.etcdMember === undefined && !isForced)
    return { warning: `the removal in progress keeps etcd member ${displayName(member)}` }

  const isAmbiguous = candidates.length > 1 || findHostMachines(member, machines).length > 1
  // The host may have been reinstalled and joined as a server, so that only the Machine is left over.
  const mayBeSuccessor = isForced && member.answers && !isMachineReady(machine)
  if (isAmbiguous || mayBeSuccessor) {
    const names = candidates.map(displayName).join(' or ')
    return {
      warning: `etcd member ${names} stays, because it may not belong to this Machine; if it does, run "flotilla etcd remove" with its name before you erase the host`,
    }
  }

  return { member }
}

/** Repeats a request while the servers adjust to a change of the members. */
export function retryWhileSettling<T>({ signal }: Session, request: () => Promise<T>): Promise<T> {
  return retryTransient(signal, request, { untilMs: performance.now() + SETTLE_TIMEOUT_MS })
}

/** For `--force`, which needs no controller. */
export async function removeMember(session: Session, { id }: MemberReport): Promise<void> {
  await retryWhileSettling(session, () => deleteMember(session.api, id, session.signal))
}

/** An outdated list may still name a removed member, so it must stay listed for `RECHECK_DELAY_MS`. */
async function isStillListed(session: Session, member: MemberReport): Promise<boolean> {
  let firstListedMs: number | undefined
  return await follow(session, {
    subject: `the removal of etcd member ${displayName(member)}`,
    read: async () => (await readMembers(session.api, session.signal)) ?? [],
    check: (members, { elapsedMs }) => {
      if (!members.some(({ id }) => id === member.id)) return false
      firstListedMs ??= elapsedMs
      return elapsedMs - firstListedMs >= RECHECK_DELAY_MS ? true : undefined
    },
    timeoutMs: SETTLE_TIMEOUT_MS,
    onTimeout: () => true,
  })
}

/** Reports whether the member is gone, as etcd sees it. */
export async function reportMember(session: Session, name: string, member: MemberReport): Promise<void> {
  const { out } = session
  const memberName = printable(displayName(member))
  if (await isStillListed(session, member)) {
    out.note(`warning: ${name} is still an etcd member; an administrator must run: flotilla etcd remove ${memberName}`)
    return
  }
  await awaitFailoverFromRemovedServer(session, member.name)
  await out.line(`etcd member ${memberName} removed: ${name} is no longer a server`)
  out.note(
    `${name} still holds the CA key and a copy of the Secrets: run "apt purge flotilla" on it, or "flotilla ca rotate" if you cannot erase it`,
  )
}
