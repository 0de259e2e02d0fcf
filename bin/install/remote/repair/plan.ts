/** Decides how a server that is down returns to its etcd cluster. Pure. */
import { isIP } from 'node:net'
import { hostOf, isLoopback } from '../../../../api-server/managed-etcd/addresses.ts'
import { hostOfMemberName } from '../../../../lib/domain/diagnosis/report.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { countTolerableFailures, listMemberHosts } from '../../../../lib/domain/server-api/membership.ts'
import type { ServerState } from './state.ts'

export interface Repair {
  /**
   * `start`: no fault is known. `move`: keeps the data and the member, at a new address. `resume`: completes a join.
   * `rejoin`: replaces the data and the member.
   */
  readonly action: 'start' | 'move' | 'resume' | 'rejoin'
  readonly cause: string
  /** The server's entry in the member list. */
  readonly own: MemberReport | undefined
  readonly hasLostAddress: boolean
}

/** A server leaves no marker for damage that every start detects again. */
const DAMAGE_ERROR = /the etcd data in \S{1,200} is damaged/

/**
 * Undefined if the server is healthy. `members` is empty if they cannot be listed. Throws if the repair needs a quorum
 * that the other members lack.
 */
export function planRepair(state: ServerState, members: readonly MemberReport[]): Repair | undefined {
  const own = findOwnMember(state, members)
  const isHealthy = state.isServing && state.hasData && (members.length === 0 || own?.answers)
  if (isHealthy && !state.isMarkedDamaged) return undefined

  const isUnlisted = members.length > 0 && own === undefined
  const repair: Repair = { ...chooseAction(state, isUnlisted), own, hasLostAddress: hasLostAddress(state) }
  const withoutServer = members.map((member) => (member === own ? { ...member, answers: false } : member))
  const needsQuorum = repair.action === 'rejoin' || (repair.action === 'move' && !isOnlyMember(state))
  if (needsQuorum && countTolerableFailures(withoutServer) < 0)
    throw new Error(
      [
        `${repair.cause}, but it cannot rejoin, because the other servers have no quorum`,
        'Start them first. If they are lost too, or there are none, restore a backup with "flotilla restore".',
        ...(state.lastError ? [`Its last error: ${state.lastError}`] : []),
      ].join('\n'),
    )
  return repair
}

function isOnlyMember({ member }: ServerState): boolean {
  return member?.endpoints.every((url) => url === member.clientUrl) === true
}

function chooseAction(state: ServerState, isUnlisted: boolean): Pick<Repair, 'action' | 'cause'> {
  const { member, lastError = '' } = state
  if (state.isMarkedDamaged) return { action: 'rejoin', cause: "its server's data is damaged" }
  if (member?.phase === 'joining') return { action: 'resume', cause: 'its server has not finished joining' }
  if (member === undefined || !state.hasData) return { action: 'rejoin', cause: "its server's data is missing" }
  if (DAMAGE_ERROR.test(lastError)) return { action: 'rejoin', cause: "its server's data is damaged" }
  // One that serves may be the cluster that has replaced this one, after a restore.
  if (state.isMarkedRemoved || (isUnlisted && !state.isServing))
    return { action: 'rejoin', cause: 'its server is no longer an etcd member' }
  if (isUnlisted)
    throw new Error(
      'its server runs outside this etcd cluster: to rejoin it, run "systemctl stop flotilla-server" on it',
    )
  if (hasLostAddress(state)) return { action: 'move', cause: "its server's address has changed" }
  return { action: 'start', cause: 'its server is down' }
}

/** A host that has lost its data does not know the name of its member. */
function findOwnMember(state: ServerState, members: readonly MemberReport[]): MemberReport | undefined {
  const byName = members.find(({ name }) => name === state.member?.name)
  if (byName || state.member?.phase === 'member') return byName
  const byAddress = members.find((member) => listMemberHosts(member).some((host) => state.addresses.includes(host)))
  const namesakes = members.filter(({ name }) => hostOfMemberName(name) === state.hostname)
  return byAddress ?? (namesakes.length === 1 ? namesakes.find(({ answers }) => !answers) : undefined)
}

/** Behind NAT or a name, the server follows a new local address by itself. */
function hasLostAddress({ member, addresses }: ServerState): boolean {
  if (member === undefined) return false
  const advertised = hostOf(member.peerUrl)
  const isBound = isIP(advertised) !== 0 && advertised === hostOf(member.peerListen)
  return isBound && !isLoopback(advertised) && !addresses.includes(advertised)
}
