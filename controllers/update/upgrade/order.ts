/** Selects the hosts that install the package next, with the stages and limits of an OS update. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { type HostStatus, hasPackage, isLeftOut } from '../../../crds/upgrade/upgrade.ts'
import { findUpdatePolicy } from '../../../lib/domain/diagnosis/update.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { createDisruptionLimiter, type Servers } from '../../../lib/domain/update/reboot-limiter.ts'
import { computeProgress, type Member, reachedIn, stagesOf } from '../../../lib/domain/update/stages.ts'

export interface Fleet {
  readonly policies: readonly Readonly<UpdatePolicy>[]
  readonly machines: readonly Readonly<Machine>[]
  /** The host on which this controller runs. */
  readonly leaderHostname: string
  readonly now: Date
}

interface HostMember extends Member {
  readonly host: HostStatus
}

export const CONCURRENT_HOSTS = 5

/** Servers go first and one at a time. The leader is the last one, so that it changes once, to the new version. */
export function selectNextHosts(hosts: readonly HostStatus[], version: string, fleet: Fleet): HostStatus[] {
  // A restart would interrupt the copies, and a host that has not been inspected may be a server.
  if (hosts.some(({ phase }) => phase === 'Preparing')) return []
  const servers = hosts.filter(({ server }) => server)
  const installing = hosts.filter(({ phase }) => phase === 'Installing')
  if (servers.some(isLeftOut) || installing.some(({ server }) => server)) return []

  const stagedServers = servers.filter(({ phase }) => phase === 'Staged')
  const nextServer = stagedServers.find(({ hostname }) => hostname !== fleet.leaderHostname) ?? stagedServers[0]
  if (nextServer) return installing.length === 0 ? [nextServer] : []

  const others = hosts.filter(({ server }) => !server)
  const members = listMembers(others, fleet.machines)
  const admitted = [...fleet.policies, undefined].flatMap((policy) => admitMembers(policy, members, version, fleet))
  // Each policy has its own first stage, but a broken package must reach only one machine.
  const limit = others.some(({ phase }) => phase === 'Upgraded') ? CONCURRENT_HOSTS : 1
  return admitted.slice(0, Math.max(0, limit - installing.length))
}

/** Leaves out the hosts that are off or refused, so that no stage waits for them. */
function listMembers(hosts: readonly HostStatus[], machines: Fleet['machines']): HostMember[] {
  const byName = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  return hosts.flatMap((host): HostMember[] => {
    const machine = byName.get(host.name)
    if (machine === undefined) return []
    const holdsLock = host.phase === 'Installing'
    if (holdsLock || host.phase === 'Staged') return [{ host, machine, holdsLock, updateState: 'staged' }]
    return hasPackage(host) && isMachineReady(machine) ? [{ host, machine, holdsLock, updateState: 'there' }] : []
  })
}

/** An undefined `policy` stands for the machines that have none. */
function admitMembers(
  policy: Readonly<UpdatePolicy> | undefined,
  allMembers: readonly HostMember[],
  version: string,
  { policies, machines, now }: Fleet,
): HostStatus[] {
  const selected = machines.filter((machine) => findUpdatePolicy(machine, policies) === policy)
  const members = allMembers.filter(({ machine }) => selected.includes(machine))
  // Pauses and approvals can take days, and the user who requested the upgrade is waiting for it.
  const stages = stagesOf(policy?.spec ?? {})
    .filter((stage) => reachedIn(stage, members).inside.length > 0)
    .map((stage) => ({ ...stage, pause: undefined, approval: false }))
  const progress = computeProgress({ spec: { stages } }, { version }, members, true, now)

  // An upgrade stops no workload, so a machine that is off does not use up the limits.
  const taken = members.filter(({ holdsLock }) => holdsLock)
  const noServers: Servers = { count: 0, machines: new Set(), away: new Set() }
  const limiter = policy && createDisruptionLimiter(policy, selected, taken, noServers)
  const admitted: HostStatus[] = []
  for (const member of members) {
    if (member.host.phase !== 'Staged' || !progress.admits(member, taken)) continue
    // A limit of zero turns reboots off. It must not turn upgrades off too.
    const isOverLimit = limiter?.claim(member.machine) !== undefined
    if (isOverLimit && taken.length > 0) continue
    taken.push(member)
    admitted.push(member.host)
    if (isOverLimit) break
  }
  return admitted
}
