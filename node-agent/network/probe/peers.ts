/**
 * Selects the machines to probe, and distinguishes a blocked path from a peer that is down or does not answer probes.
 */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { PROBED_PEERS } from '../../../crds/machine/isolation.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { SERVICE_RANGE_OVERLAP } from '../../../crds/subnet/service-range.ts'
import type { ApiReader } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { isDockerOverlayProblem } from '../../../lib/domain/machines/docker-overlay.ts'
import {
  LARGE_PACKETS_DROPPED,
  NETWORK_READY,
  PEERS_UNREACHABLE,
} from '../../../lib/domain/machines/network-isolation.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import type { Answer } from './exchange.ts'
import { FAILURE_THRESHOLD, MISSES_BEFORE_LOOKUP, type PeerRecord } from './verdict.ts'

export interface Peer {
  readonly name: string
  /** The address of the peer's probe. */
  readonly address: string
  /** Older agents ignore them. */
  readonly answersLargePackets?: boolean
}

export interface ProbeTarget {
  /** This machine's pod range. */
  readonly range: string
  readonly mtu: number
  readonly dnsAddress: string
  /** False with the backend `alloc`, where forwarding is left to the administrator. */
  readonly isRouted: boolean
  /** The traffic that must be allowed between machines. */
  readonly transport: string
  readonly peers: readonly Peer[]
}

interface TrackedPeer extends PeerRecord {
  /** The wait for a peer's first answer is not an outage. */
  readonly hasAnswered?: boolean
  /** When its last outage ended. */
  readonly recoveredAtMs?: number | undefined
  readonly flappedAtMs?: number | undefined
  readonly renewTime?: string | undefined
  readonly renewedAtMs?: number
}

/** Random loss rarely causes a first outage, and hardly ever a longer one soon after it. */
const OUTAGE = { firstMisses: 2, secondMisses: 3, windowMs: 60_000 }
/** The report outlasts the outage, which may also have stopped the controllers that judge it. */
const FLAPPING_REPORTED_MS = 15_000
const ANSWERING_REASONS = ['InNetwork', SERVICE_RANGE_OVERLAP, PEERS_UNREACHABLE, LARGE_PACKETS_DROPPED]

export function createPeers(client: ApiReader) {
  let tracked: ReadonlyMap<string, TrackedPeer> = new Map()
  let offset = 0
  /** While the sample is silent, one further peer is tried in each probe. The sample moves to one that answers. */
  let extra: Peer | undefined
  let extraCount = 0
  let isAwaitingFirstResult = true
  return {
    /** True until a peer has answered, or all of them have turned out to be down. */
    isAwaitingFirstResult: (): boolean => isAwaitingFirstResult,
    /** While this is true, the regular interval between probes could hide most of a second outage. */
    expectsFlapping: (): boolean => [...tracked.values()].some(hadRecentOutage),
    /** `peers` begins with this machine's successor, so that each machine is probed by a few others. */
    sample: (peers: readonly Peer[]): Peer[] => {
      if (extra && tracked.get(extra.name)?.isReached)
        offset = Math.max(
          0,
          peers.findIndex(({ name }) => name === extra?.name),
        )
      const from = offset % Math.max(1, peers.length)
      const rotated = [...peers.slice(from), ...peers.slice(0, from)]
      const sample = rotated.slice(0, PROBED_PEERS)
      const others = rotated.slice(PROBED_PEERS)
      const isSilent = sample.every(({ name }) => (tracked.get(name)?.misses ?? 0) > 0)
      extra = isSilent && others.length > 0 ? others[extraCount++ % others.length] : undefined
      return extra ? [...sample, extra] : sample
    },
    record: async (sample: readonly Peer[], answers: ReadonlySet<Answer>, signal: AbortSignal) => {
      const records = await Promise.all(
        sample.map((peer) => update(client, tracked.get(peer.name) ?? unknown(peer.name), peer, answers, signal)),
      )
      tracked = new Map(records.map((record) => [record.name, record]))
      const isUseless = ({ misses, renewals }: TrackedPeer) => misses >= 2 * FAILURE_THRESHOLD && renewals === 0
      if (records.slice(0, PROBED_PEERS).every(isUseless)) offset += 1
      if (records.some(({ isReached }) => isReached) || records.every(isDown)) isAwaitingFirstResult = false
      return records
    },
  }
}

/** A peer that reports a fault of its own counts as down. */
function isDown({ misses, renewals }: TrackedPeer): boolean {
  return misses >= FAILURE_THRESHOLD && renewals === 0
}

function isWithin(periodMs: number, sinceMs: number | undefined): boolean {
  return sinceMs !== undefined && systemClock.monotonicMs() - sinceMs < periodMs
}

function hadRecentOutage({ recoveredAtMs }: TrackedPeer): boolean {
  return isWithin(OUTAGE.windowMs, recoveredAtMs)
}

function unknown(name: string): TrackedPeer {
  return { name, isReached: false, oneWayProbes: 0, unansweredProbes: 0, renewals: 0, largeMisses: 0, misses: 0 }
}

async function update(
  client: ApiReader,
  before: TrackedPeer,
  { name, address, answersLargePackets }: Peer,
  answers: ReadonlySet<Answer>,
  signal: AbortSignal,
): Promise<TrackedPeer> {
  const largeMisses = answersLargePackets && !answers.has(`large ${address}`) ? before.largeMisses + 1 : 0
  const nowMs = systemClock.monotonicMs()
  if (answers.has(`callback ${address}`)) {
    const recoveredAtMs = before.misses >= OUTAGE.firstMisses && before.hasAnswered ? nowMs : before.recoveredAtMs
    const { flappedAtMs } = before
    const history = { recoveredAtMs, flappedAtMs, isFlapping: isWithin(FLAPPING_REPORTED_MS, flappedAtMs) }
    return { ...unknown(name), isReached: true, hasAnswered: true, largeMisses, ...history }
  }
  if (answers.has(`reply ${address}`)) return { ...unknown(name), oneWayProbes: before.oneWayProbes + 1 }
  const misses = before.misses + 1
  if (misses < MISSES_BEFORE_LOOKUP) return { ...before, misses }
  const flappedAtMs = hadRecentOutage(before) && misses === OUTAGE.secondMisses ? nowMs : before.flappedAtMs
  const silent = {
    ...before,
    misses,
    flappedAtMs,
    isFlapping: isWithin(FLAPPING_REPORTED_MS, flappedAtMs),
    isReached: before.isReached && misses < FAILURE_THRESHOLD,
    oneWayProbes: 0,
    largeMisses: 0,
  }
  // Without a server nothing is known about the peer, and the counts stay as they are.
  return checkAgent(client, silent, signal).catch(() => silent)
}

/** The Machine's Ready condition is no evidence: it stays True for a whole lease duration after the machine has died. */
async function checkAgent(client: ApiReader, peer: TrackedPeer, signal: AbortSignal): Promise<TrackedPeer> {
  const { spec } = await client.get(Lease, peer.name, { namespace: MACHINE_LEASES, signal })
  const nowMs = systemClock.monotonicMs()
  const renewTime = spec?.renewTime ?? undefined
  const excused = { ...peer, renewTime, unansweredProbes: 0, renewals: 0 }
  if (peer.renewTime === undefined) return excused
  if (renewTime !== peer.renewTime) {
    if (!answersProbes(await client.get(Machine, peer.name, { signal })))
      return { ...excused, isFlapping: false, flappedAtMs: undefined }
    return {
      ...peer,
      renewTime,
      renewedAtMs: nowMs,
      unansweredProbes: peer.unansweredProbes + 1,
      renewals: peer.renewals + 1,
    }
  }
  const hasExpired = nowMs - (peer.renewedAtMs ?? 0) > (spec?.leaseDurationSeconds ?? 0) * 1_000
  return hasExpired || peer.renewals === 0 ? excused : { ...peer, unansweredProbes: peer.unansweredProbes + 1 }
}

/** Excludes version 0.1 agents, which have no probe, and agents that are starting or report their own failure. */
function answersProbes({ status }: Readonly<Machine>): boolean {
  if (status?.agentVersion?.startsWith('0.1.')) return false
  const reason = findCondition(status?.conditions, NETWORK_READY)?.reason ?? ''
  return ANSWERING_REASONS.includes(reason) || isDockerOverlayProblem({ reason })
}
