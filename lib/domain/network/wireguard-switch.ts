/** Finds the machines that a switch to WireGuard waits for. Pure, so that servers, controllers and commands agree. */

import type { PendingSwitch } from '../../../crds/keys/json/guards.ts'
import { APPLIED_BACKEND, WIREGUARD_SUPPORT } from '../../../crds/keys/network.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { abbreviateList } from '../../util/text.ts'
import { isMachineReady } from '../machines/state.ts'
import { DEFAULT_WIREGUARD_PORT, tunnelPort, usesPort } from './backend.ts'
import { hasCurrentAgent, holderOf, SUPPORTED } from './wireguard.ts'

export const SWITCH_PENDING = 'SwitchPending'
export const CHOOSE_PORT_HINT = 'free it, or choose another with "flotilla network set wireguard --port PORT"'
const MAX_NAMED = 5

export interface Fleet {
  readonly subnets: readonly Readonly<Subnet>[]
  readonly machines: readonly Readonly<Machine>[]
}

export interface Blocker {
  readonly host: string
  /** The cause and its remedy. Undefined if the machine has yet to report its check. */
  readonly problem: string | undefined
}

/** Sorted by host. A Ready machine without a lease has no traffic to lose, and may need WireGuard to get one. */
export function findBlockers(root: Readonly<Subnet>, pending: PendingSwitch, fleet: Fleet): Blocker[] {
  const port = tunnelPort({ ...root.spec.backend, type: 'wireguard' })
  const leases = new Map(fleet.subnets.map((subnet) => [subnet.spec.machineName, subnet]))
  const problems = new Map<string, string | undefined>()
  for (const machine of fleet.machines) {
    const { name } = machine.metadata
    const lease = leases.get(name)
    if (!isMachineReady(machine)) {
      problems.set(name, `it is not ready; start it, or run "flotilla machine remove ${name}"`)
    } else if (lease) {
      const isChecked = lease.status?.wireguardCheck?.requestedAt === pending.requestedAt
      const problem =
        findReportedProblem(lease, port) ?? (isChecked ? undefined : predictProblem(machine, lease, pending, port))
      if (problem !== undefined || !(isChecked || switchesAtOnce(lease))) problems.set(name, problem)
    }
  }
  if (pending.from.type !== 'wireguard')
    for (const host of findHostsWithoutSupport(fleet))
      problems.set(host, 'an older agent or flanneld runs there; upgrade or remove it')
  return [...problems.keys()].sort().map((host) => ({ host, problem: problems.get(host) }))
}

function findReportedProblem({ status }: Readonly<Subnet>, port: number): string | undefined {
  const { problem, portInUse } = status?.wireguardCheck ?? {}
  return problem ?? (portInUse === port ? describePortInUse(port) : undefined)
}

/** Uses the machine's periodic reports, which may be minutes old, for what its agent has not checked. */
function predictProblem(
  machine: Readonly<Machine>,
  lease: Readonly<Subnet>,
  { from }: PendingSwitch,
  port: number,
): string | undefined {
  const isOlderAgent = switchesAtOnce(lease)
  const support = lease.metadata.annotations?.[WIREGUARD_SUPPORT]
  if (isOlderAgent && support !== SUPPORTED) return support
  const isMonitored = !isOlderAgent && port === DEFAULT_WIREGUARD_PORT
  const isOwn = usesPort(from, port) || lease.spec.wireguard?.endpoints?.some((each) => each.endsWith(`:${port}`))
  if (isMonitored || isOwn) return undefined
  const isInUse = machine.status?.listens?.some((socket) => socket.protocol === 'UDP' && socket.port === port)
  return isInUse ? describePortInUse(port) : undefined
}

function describePortInUse(port: number): string {
  return `UDP port ${port} is in use; ${CHOOSE_PORT_HINT}`
}

/** An agent of version 0.3.0 follows `spec.backend` even while the switch is pending. */
export function switchesAtOnce(lease: Readonly<Subnet>): boolean {
  return hasCurrentAgent(lease) && lease.metadata.annotations?.[APPLIED_BACKEND] === undefined
}

/** A lease shows what its agent supports. For a machine without one, only the version is known. */
export function findHostsWithoutSupport({ subnets, machines }: Fleet): string[] {
  const leases = subnets.filter(({ spec }) => spec.parent !== undefined)
  const current = new Set(leases.filter(hasCurrentAgent).map(holderOf))
  const used = leases.filter(({ spec, status }) =>
    spec.machineName ? status?.programmedGeneration !== undefined : spec.publicIP && !spec.wireguard,
  )
  const old = machines.filter(({ status }) => /^0\.[012]\./.test(status?.agentVersion ?? ''))
  const names = new Set([...used.map(holderOf), ...old.map(({ metadata }) => metadata.name)])
  return [...names].filter((name) => !current.has(name)).sort()
}

export function hasProblem({ problem }: Blocker): boolean {
  return problem !== undefined
}

export function describeBlocker({ host, problem = 'it has not reported its check yet' }: Blocker): string {
  return `${host}: ${problem}`
}

export function describeWait(blockers: readonly Blocker[]): string {
  const shown = blockers.some(hasProblem) ? blockers.filter(hasProblem) : blockers
  return `the switch to WireGuard waits for ${abbreviateList(shown.map(describeBlocker), MAX_NAMED, '; ') || 'the controllers'}`
}
