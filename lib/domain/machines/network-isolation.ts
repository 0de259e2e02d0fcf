/**
 * A machine's membership in the pod network. Its agent reports its own view in NetworkReady. The network-isolation
 * controller compares the reports of all machines, and sets NetworkUnavailable on those that it isolates for their
 * network.
 */
import type { Condition } from '../../../crds/kind/metadata.ts'
import { isOutOfService } from '../../../crds/machine/isolation.ts'
import type { Machine } from '../../../crds/machine/machine.ts'

export const NETWORK_READY = 'NetworkReady'
/** Present, as Unknown, while an agent that has just started is waiting for the first answer of another machine. */
export const PEERS_REACHABLE = 'PeersReachable'
/** Present only while it is True. */
export const NETWORK_UNAVAILABLE = 'NetworkUnavailable'
/** A pod that tolerates this taint can be scheduled to an isolated machine, as in Kubernetes. */
export const NETWORK_UNAVAILABLE_TAINT = {
  key: 'node.kubernetes.io/network-unavailable',
  effect: 'NoSchedule',
} as const

/** The reason of a machine that answers probes itself, although it gets no answer to its own. */
export const PEERS_UNREACHABLE = 'PeersUnreachable'
export const LARGE_PACKETS_DROPPED = 'LargePacketsDropped'

/** The other reasons describe a missing feature, a failure of the probe itself, or a path with two possible causes. */
const DISCONNECTED_REASONS: ReadonlySet<string> = new Set([
  'NotInNetwork',
  'DNSUnreachable',
  'ServiceUnreachable',
  'InboundBlocked',
  PEERS_UNREACHABLE,
])

type MachineStatus = Readonly<Pick<Machine, 'status'>>

/** Returns the NetworkReady condition if the agent reports that its pods are cut off. */
export function findDisconnection(machine: MachineStatus): Condition | undefined {
  return machine.status?.conditions?.find(
    ({ type, status, reason }) => type === NETWORK_READY && status === 'False' && DISCONNECTED_REASONS.has(reason),
  )
}

/** An isolated or held-back machine gets no Service traffic that another machine can serve. */
export function isIsolated(machine: MachineStatus | undefined): boolean {
  const { isolation, conditions = [] } = machine?.status ?? {}
  // Controllers up to 0.5.0 write only the condition.
  return (
    isOutOfService(isolation) ||
    conditions.some(({ type, status }) => type === NETWORK_UNAVAILABLE && status === 'True')
  )
}

/** The machine is isolated for a fault of its pod network that still lasts. */
export function isOutsidePodNetwork(machine: MachineStatus | undefined): boolean {
  const reason = machine?.status?.isolation?.reason ?? 'PodNetwork'
  return isIsolated(machine) && !isHeldBack(machine) && reason === 'PodNetwork'
}

function isHeldBack(machine: MachineStatus | undefined): boolean {
  return machine?.status?.isolation?.phase === 'HeldBack'
}

/** Completes "it is" for an isolated machine, and for a workload on it. */
export function describeIsolation(machine: MachineStatus | undefined): string {
  if (isHeldBack(machine)) return 'held back after a failure'
  return isOutsidePodNetwork(machine) ? 'outside the pod network' : 'out of service'
}
