/** Finds each machine's fault, and decides from the reports of the whole fleet whether to believe it. Pure. */

import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import { LINK_SYMPTOMS, PROBED_PEERS } from '../../crds/machine/isolation.ts'
import type { Isolation, PeerLink } from '../../crds/machine/isolation-fields.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { describeFault, findDiskFailure } from '../../crds/machine/machine-faults.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import {
  findDisconnection,
  isIsolated,
  LARGE_PACKETS_DROPPED,
  NETWORK_READY,
  PEERS_REACHABLE,
  PEERS_UNREACHABLE,
} from '../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isMarkedUnknown } from '../machine-lifecycle/plan.ts'

/** `inconclusive`: the agent is starting, or its fault does not show whether traffic passes. */
export type Connectivity = 'connected' | 'disconnected' | 'inconclusive' | 'down'

export interface ConnectivityReport {
  readonly machine: Readonly<Machine>
  readonly connectivity: Connectivity
  /** How long the connectivity has been unchanged. */
  readonly ageMs: number
}

export interface Fault extends Pick<Isolation, 'reason' | 'message'> {
  /** The rest of the fleet is healthy enough to blame this machine. */
  readonly isConfirmed: boolean
}

export interface Findings {
  /** By machine. */
  readonly faults: ReadonlyMap<string, Fault>
  /** No machine in service is free of faults. */
  readonly isFleetWide: boolean
}

interface Evidence extends Pick<Isolation, 'reason' | 'message'> {
  /** How many healthy machines it takes to believe it. */
  readonly minVoters: number
}

interface Panel {
  readonly witnesses: readonly ConnectivityReport[]
  /** The fleet is so small that each machine probes all others. */
  readonly isFullyProbed: boolean
}

/** One report may describe a single broken link, which is the fault of neither end. */
const MIN_WITNESSES = 2

export function readConnectivity(machine: Readonly<Machine>): Connectivity {
  if (!isMachineReady(machine)) return 'down'
  if (findDisconnection(machine)) return 'disconnected'
  const { conditions, peerLinks } = machine.status ?? {}
  if (findCondition(conditions, PEERS_REACHABLE)) return 'inconclusive'
  const network = findCondition(conditions, NETWORK_READY)
  // Agents up to 0.5.0 do not report whether any other link works.
  if (network?.reason === LARGE_PACKETS_DROPPED && peerLinks)
    return hasWorkingLink(machine) ? 'connected' : 'disconnected'
  return network?.status === 'True' ? 'connected' : 'inconclusive'
}

/** `stableMs`: how long a machine's own view of the network must have been unchanged to be believed. */
export function findFaults(reports: readonly ConnectivityReport[], stableMs: number): Findings {
  const running = reports.filter(({ connectivity }) => connectivity !== 'down')
  const witnesses = running.filter((report) => isStablyConnected(report, stableMs) && hasWorkingLink(report.machine))
  const panel: Panel = { witnesses, isFullyProbed: reports.length - 1 <= PROBED_PEERS }
  const evidence = new Map(reports.map((report) => [report, findEvidence(report, panel, stableMs)]))
  const healthy = running.filter((report) => evidence.get(report) === undefined)
  // Voters must be stable, or the last machine to recover from a fleet-wide fault would be blamed.
  const connected = healthy.filter((report) => isStablyConnected(report, stableMs))
  const suspectCount = running.length - healthy.length
  const downCount = reports.length - running.length
  const votes = {
    DiskFailure: { voters: healthy.length, accused: suspectCount },
    PodNetwork: { voters: connected.length, accused: suspectCount },
    MachineLost: { voters: healthy.filter(({ ageMs }) => ageMs >= stableMs).length, accused: downCount },
  }
  const faults = new Map<string, Fault>()
  for (const [{ machine }, found] of evidence) {
    if (found === undefined) continue
    const { reason, message, minVoters } = found
    const { voters, accused } = votes[reason]
    faults.set(machine.metadata.name, { reason, message, isConfirmed: voters >= Math.max(accused, minVoters) })
  }
  const members = running.filter(({ machine }) => !isIsolated(machine))
  // The last member has only isolated peers, so it is expected to reach none.
  const isLastMember = members.length === 1 && members.every(blamesPeers)
  return { faults, isFleetWide: !isLastMember && members.every((report) => evidence.get(report) !== undefined) }
}

function findEvidence(report: ConnectivityReport, panel: Panel, stableMs: number): Evidence | undefined {
  const { machine, connectivity, ageMs } = report
  if (connectivity === 'down') {
    const isLost = isMarkedUnknown(machine) && !holdsRebootLock(machine)
    return isLost ? { reason: 'MachineLost', message: 'it stopped renewing its lease', minVoters: 1 } : undefined
  }
  const disk = findDiskFailure(machine)
  if (disk) return { reason: 'DiskFailure', message: `it ${describeFault(disk)}`, minVoters: 1 }
  const testimony = findTestimony(report, panel)
  if (testimony) return { reason: 'PodNetwork', message: testimony, minVoters: MIN_WITNESSES }
  if (connectivity !== 'disconnected') return undefined

  const message = findCondition(machine.status?.conditions, NETWORK_READY)?.message ?? ''
  // The first machine to report a fleet-wide fault must wait for the others.
  if (ageMs < stableMs) return { reason: 'PodNetwork', message, minVoters: Number.POSITIVE_INFINITY }
  // Silence can be the fault of either side, unless two other machines reach each other.
  return { reason: 'PodNetwork', message, minVoters: blamesPeers(report) ? MIN_WITNESSES : 1 }
}

/** Needs no delay, because each witness has just reached another machine, which rules out a fleet-wide fault. */
function findTestimony({ machine, connectivity }: ConnectivityReport, panel: Panel): string | undefined {
  const { witnesses, isFullyProbed } = panel
  // If it reaches another machine, the fleet has split into groups, and either group may have the clients.
  if (hasWorkingLink(machine)) return undefined
  // The same is true if it probes other machines than the witnesses, and all of those answer.
  const reachesOwnGroup = !isFullyProbed && connectivity === 'connected' && machine.status?.peerLinks === undefined
  const isExcused = (state: PeerLink['state']): boolean =>
    state === 'Working' || (state === 'Silent' && reachesOwnGroup) || (state === 'Flapping' && holdsRebootLock(machine))
  const failures = witnesses.flatMap(({ machine: { metadata, status } }) => {
    const link = status?.peerLinks?.find(({ machineName }) => machineName === machine.metadata.name)
    return link && !isExcused(link.state) ? [{ witness: metadata.name, state: link.state }] : []
  })
  const [first] = failures
  if (first === undefined || failures.length < MIN_WITNESSES) return undefined
  const names = failures.map(({ witness }) => witness).toSorted()
  return `the probes of its pod network from ${names.join(', ')} ${LINK_SYMPTOMS[first.state]}`
}

function isStablyConnected({ connectivity, ageMs }: ConnectivityReport, stableMs: number): boolean {
  return connectivity === 'connected' && ageMs >= stableMs
}

function hasWorkingLink({ status }: Readonly<Machine>): boolean {
  return status?.peerLinks?.some(({ state }) => state === 'Working') ?? false
}

function holdsRebootLock({ metadata }: Readonly<Machine>): boolean {
  return metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined
}

function blamesPeers({ machine, connectivity }: ConnectivityReport): boolean {
  const reason = findCondition(machine.status?.conditions, NETWORK_READY)?.reason
  return connectivity === 'disconnected' && (reason === PEERS_UNREACHABLE || reason === LARGE_PACKETS_DROPPED)
}
