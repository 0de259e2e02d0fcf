/** Probes suspected machines. The answer is a TCP reset from the peer's kernel, so it does not depend on the agent. */
import { addressText } from '../../crds/subnet/ipv4-range.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { gatewayOf } from '../../lib/domain/network/subnet-network.ts'
import { probeTcp } from '../../lib/os/tcp-probe.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { PROBE_PORT, probeAddressOf } from '../network/names.ts'
import type { Peer } from './peers.ts'

export interface UnreachablePeer extends Peer {
  /** The time of the first unanswered probe. */
  readonly since: string
}

/** Covers one retransmission of the SYN. */
const TIMEOUT_MS = 1_500
const PEERS_AT_ONCE = 64

/** The returned function resolves with the suspects that have missed this probe and the previous one. */
export function createProber(signal: AbortSignal): (suspects: readonly Peer[]) => Promise<UnreachablePeer[]> {
  /** By the first address of the range. */
  let silentSince = new Map<number, string>()
  return async (suspects) => {
    const previous = silentSince
    const now = systemClock.now().toISOString()
    const unreachable: UnreachablePeer[] = []
    silentSince = new Map()
    await forEachConcurrently(suspects, PEERS_AT_ONCE, async ({ machineName, range, hostAddresses }) => {
      // The rules of releases up to 0.4.0 do not answer at the probe's address.
      const podAddresses = [probeAddressOf(range), gatewayOf(range), addressText(range.first)]
      const [isReachable, isHostReachable] = await Promise.all([
        isAnyAnswering(podAddresses, signal),
        isAnyAnswering(hostAddresses, signal),
      ])
      if (isReachable) return
      const since = previous.get(range.first)
      silentSince.set(range.first, since ?? now)
      if (since) unreachable.push({ machineName, range, hostAddresses: isHostReachable ? [] : hostAddresses, since })
    })
    signal.throwIfAborted()
    return unreachable.sort((one, other) => one.range.first - other.range.first)
  }
}

/** Resolves with the first answer. A shutdown counts as one, so that it need not wait. */
function isAnyAnswering(addresses: readonly string[], signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const probes = addresses.map(async (address) => {
      if ((await probeTcp(address, PROBE_PORT, scaledTimeout(TIMEOUT_MS), signal)) !== 'unreachable') resolve(true)
    })
    void Promise.all(probes).then(() => resolve(false))
  })
}
