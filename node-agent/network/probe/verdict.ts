/** Derives the NetworkReady condition from the results of consecutive probes. Pure. */

import type { PeerLink } from '../../../crds/machine/isolation-fields.ts'
import { LARGE_PACKETS_DROPPED, PEERS_UNREACHABLE } from '../../../lib/domain/machines/network-isolation.ts'
import { BRIDGE } from '../names.ts'

export interface NetworkState {
  readonly isReady: boolean
  /** The reason of the NetworkReady condition. Default: InNetwork or NotInNetwork. */
  readonly reason?: string
  readonly message: string
  /** The local checks pass, but no peer has answered yet and their silence is still unexplained. */
  readonly isAwaitingPeers?: true
  /** The applied Service range, unless it is the default, which is all that older servers know. */
  readonly serviceCIDR?: string
  /** Absent while all probed links work. */
  readonly peerLinks?: readonly PeerLink[]
}

/** A check fails after this many consecutive probes without an answer. */
export const FAILURE_THRESHOLD = 6
/** One lost packet is tolerated for a machine that has answered before. */
export const MISSES_BEFORE_LOOKUP = 2

/** The probe results for one peer. Each field counts consecutive probes. */
export interface PeerRecord {
  readonly name: string
  /** Its last answer included the callback, and it has not reached the threshold of misses since. */
  readonly isReached: boolean
  /** Probes without any answer, whether or not its agent runs. */
  readonly misses: number
  /** It has just had an outage soon after an earlier one. */
  readonly isFlapping?: boolean
  /** Probes with a reply but no callback. */
  readonly oneWayProbes: number
  /** Probes without any answer since its agent was first seen to renew its Lease. */
  readonly unansweredProbes: number
  /** Renewals of its Lease that were seen during the silence. */
  readonly renewals: number
  /** Probes in which the small packet was answered, but the one of the MTU's size was not. */
  readonly largeMisses: number
}

export interface Results {
  readonly range: string
  readonly mtu: number
  readonly dnsAddress: string
  /** The traffic that must be allowed between machines, such as `UDP port 8472`. */
  readonly transport: string
  /** Consecutive probes without an answer. */
  readonly dnsMisses: number
  readonly serviceMisses: number
  /** DNS answers the machine itself. */
  readonly isDnsUp: boolean
  readonly peers: readonly PeerRecord[]
  readonly isAwaitingPeers?: boolean
}

/** Undefined while a local check has neither succeeded nor reached the threshold: the previous verdict stands. */
export function evaluateProbeResults(results: Results): NetworkState | undefined {
  const verdict = judge(results)
  const peerLinks = results.peers.flatMap((peer): PeerLink[] => {
    const state = readLinkState(peer)
    return state ? [{ machineName: peer.name, state }] : []
  })
  return verdict && peerLinks.some(({ state }) => state !== 'Working') ? { ...verdict, peerLinks } : verdict
}

/** Undefined while the link is in doubt, or the peer is down. */
function readLinkState(peer: PeerRecord): PeerLink['state'] | undefined {
  if (isBlocked(peer)) return 'Silent'
  if (peer.isFlapping) return 'Flapping'
  if (peer.largeMisses >= FAILURE_THRESHOLD) return LARGE_PACKETS_DROPPED
  return peer.isReached && Math.max(peer.misses, peer.largeMisses) < MISSES_BEFORE_LOOKUP ? 'Working' : undefined
}

function judge(results: Results): NetworkState | undefined {
  const { range, transport, dnsMisses, serviceMisses, peers } = results
  if (dnsMisses >= FAILURE_THRESHOLD) return failed('DNSUnreachable', dnsMessage(results))
  if (serviceMisses >= FAILURE_THRESHOLD)
    return failed('ServiceUnreachable', `pods cannot reach Service addresses; ${allowForwarding(range)}`)
  if (dnsMisses > 0 || serviceMisses > 0) return undefined
  const narrow = peers.filter(({ largeMisses }) => largeMisses >= FAILURE_THRESHOLD).map(({ name }) => name)
  if (narrow.length > 0) return failed(LARGE_PACKETS_DROPPED, mtuMessage(results.mtu, narrow))
  const blocked = peers.filter(isBlocked).map(({ name }) => name)
  const silence = `no reply from the pod network of ${blocked.toSorted().join(', ')}`
  // One working peer shows that this machine is not the cause.
  if (peers.some(({ isReached }) => isReached))
    return { isReady: true, message: blocked.length > 0 ? `has ${range}; ${silence}` : `has ${range}` }
  if (peers.some(({ oneWayProbes }) => oneWayProbes >= FAILURE_THRESHOLD))
    return failed('InboundBlocked', `pods of other machines cannot connect to pods here; ${allowForwarding(range)}`)
  if (blocked.length > 0)
    return failed(PEERS_UNREACHABLE, `${silence}; allow ${transport} between the machines, in both directions`)
  return { isReady: true, message: `has ${range}`, ...(results.isAwaitingPeers && { isAwaitingPeers: true }) }
}

/** Two renewals show that its agent ran throughout, and did not merely stop after the first. */
function isBlocked({ unansweredProbes, renewals }: PeerRecord): boolean {
  return unansweredProbes >= FAILURE_THRESHOLD - MISSES_BEFORE_LOOKUP && renewals >= 2
}

function mtuMessage(mtu: number, peers: readonly string[]): string {
  const lower = mtu > 1_280 ? 1_280 : Math.max(576, mtu - 200)
  return `packets of ${mtu} bytes do not reach ${peers.toSorted().join(', ')}, although small ones do; set a lower spec.mtu on the root Subnet, such as ${lower}`
}

function dnsMessage({ isDnsUp, dnsAddress }: Results): string {
  return isDnsUp
    ? `pods cannot reach DNS at ${dnsAddress} on their machine; allow incoming traffic on ${BRIDGE} in the host firewall`
    : `DNS at ${dnsAddress} does not answer; run "journalctl -u flotilla-names -u flotilla-agent" on the machine`
}

function allowForwarding(range: string): string {
  return `allow forwarding to and from ${range} in the host firewall ("nft list ruleset" shows its rules)`
}

export function failed(reason: string, message: string): NetworkState {
  return { isReady: false, reason, message }
}
