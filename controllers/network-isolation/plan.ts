/** Decides which machines are isolated, from the NetworkReady conditions of the whole fleet. Pure. */
import type { Machine } from '../../crds/machine/machine.ts'
import {
  findDisconnection,
  isIsolated,
  NETWORK_READY,
  PEERS_REACHABLE,
  PEERS_UNREACHABLE,
} from '../../crds/machine/network-isolation.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { isMachineReady } from '../../lib/workloads/machine-state.ts'

/** `inconclusive`: the agent is starting, or its fault does not show whether traffic passes. */
export type Connectivity = 'connected' | 'disconnected' | 'inconclusive' | 'down'

export interface ConnectivityReport {
  readonly machine: Readonly<Machine>
  readonly connectivity: Connectivity
  /** How long the connectivity has been unchanged. */
  readonly ageMs: number
}

export interface Delays {
  readonly isolateAfterMs: number
  readonly restoreAfterMs: number
}

/** `restore`: the machine has recovered. `fail-open`: it has not, but the rest of the fleet is no better. */
export interface Action {
  readonly do: 'isolate' | 'restore' | 'fail-open'
  readonly machine: Readonly<Machine>
}

export function readConnectivity(machine: Readonly<Machine>): Connectivity {
  if (!isMachineReady(machine)) return 'down'
  if (findDisconnection(machine)) return 'disconnected'
  if (findCondition(machine.status?.conditions, PEERS_REACHABLE)) return 'inconclusive'
  return findCondition(machine.status?.conditions, NETWORK_READY)?.status === 'True' ? 'connected' : 'inconclusive'
}

/** The probe's timeouts grow with the lease duration, so these do too. */
export function computeDelays(leaseDurationMs: number): Delays {
  return {
    // Agents notice the start and the end of a fleet-wide fault up to two probes apart.
    isolateAfterMs: 10_000 + leaseDurationMs / 4,
    // A restarted agent reports no fault until its probes have failed again, which takes about 15 s plus a lease.
    restoreAfterMs: 25_000 + 1.25 * leaseDurationMs,
  }
}

export function plan(reports: readonly ConnectivityReport[], delays: Delays): Action[] {
  // A machine that is down has no vote, and keeps its condition so that a reboot does not end its isolation.
  const running = reports.filter(({ connectivity }) => connectivity !== 'down')
  const isolated = running.filter(({ machine }) => isIsolated(machine))
  const members = running.filter(({ machine }) => !isIsolated(machine))
  if (isFleetWideFault(members)) return isolated.map(({ machine }) => ({ do: 'fail-open', machine }))

  const recovered = isolated.filter((report) => !isDisconnected(report) && report.ageMs >= delays.restoreAfterMs)
  const confirmed = findOutvoted(members, isolated.length, delays)
  return [
    ...recovered.map(({ machine }): Action => ({ do: 'restore', machine })),
    ...confirmed.map(({ machine }): Action => ({ do: 'isolate', machine })),
  ]
}

function isFleetWideFault(members: readonly ConnectivityReport[]): boolean {
  // The last member has only isolated peers, so it is expected to reach none.
  if (members.length === 1 && members.every(blamesPeers)) return false
  return members.every(isDisconnected)
}

/** The disconnected members, provided that at least as many machines stay connected as would be isolated. */
function findOutvoted(
  members: readonly ConnectivityReport[],
  isolatedCount: number,
  delays: Delays,
): ConnectivityReport[] {
  // Both sides must be stable, or the first to report a fleet-wide fault and the last to recover would be blamed.
  const stable = members.filter(({ ageMs }) => ageMs >= delays.isolateAfterMs)
  const connectedCount = stable.filter(({ connectivity }) => connectivity === 'connected').length
  if (isolatedCount + members.filter(isDisconnected).length > connectedCount) return []
  const suspects = stable.filter(isDisconnected)
  // Silence can be the fault of either side, unless two other machines reach each other.
  return connectedCount >= 2 ? suspects : suspects.filter((suspect) => !blamesPeers(suspect))
}

function isDisconnected({ connectivity }: ConnectivityReport): boolean {
  return connectivity === 'disconnected'
}

function blamesPeers({ machine }: ConnectivityReport): boolean {
  return findDisconnection(machine)?.reason === PEERS_UNREACHABLE
}
