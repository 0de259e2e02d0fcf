/**
 * Detects endpoints that drop packets, without waiting for their machine's lease and without the control plane. Only an
 * endpoint with a stalled connection is probed. HAProxy's own health checks would connect to every endpoint from every
 * machine all the time, and would also take the last endpoint of a Service out of use.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { probeTcp } from '../../lib/os/tcp-probe.ts'
import { abortSockets, HOST_NAMESPACE } from '../network/sockets.ts'
import { createWarnOnce } from '../warn-once.ts'
import { countClients } from './admin-socket.ts'
import type { EndpointUse } from './plan.ts'
import { countTcpTimeouts, listStalledConnections } from './stalled-connections.ts'

export interface ReachabilityMonitor {
  /** As `ADDRESS:PORT`. */
  readonly unreachable: ReadonlySet<string>
  /** Sets the endpoints to monitor. Without any, the monitor does nothing. */
  follow(endpoints: EndpointUse | undefined): void
}

const INTERVAL_MS = 1_000
/** Listing sockets takes time in proportion to their number, so each this many clients add an interval. */
const CLIENTS_PER_INTERVAL = 5_000
/** Allows for one lost SYN. It does not grow with the lease, because it must end before a request's retries do. */
const PROBE_TIMEOUT_MS = 1_500
/** About three seconds without an acknowledgment. A connection survives a shorter interruption. */
const ABORT_AFTER_RETRANSMISSIONS = 4

export function createReachabilityMonitor(onChange: () => void, log: Logger, signal: AbortSignal): ReachabilityMonitor {
  const warnOnce = createWarnOnce(log)
  const unreachable = new Set<string>()
  const probing = new Set<string>()
  let endpoints: EndpointUse | undefined
  let isPolling = false
  let knownTimeouts = 0
  const pause = (intervals = 1): Promise<void> => delay(intervals * INTERVAL_MS, undefined, { ref: false })

  async function probeUntilReachable(endpoint: string): Promise<void> {
    probing.add(endpoint)
    while (!signal.aborted && endpoints?.redundant.has(endpoint) && !(await isReachable(endpoint))) {
      if (!unreachable.has(endpoint)) {
        log.warn({ endpoint }, 'an ingress endpoint is unreachable; preferring the others')
        unreachable.add(endpoint)
        onChange()
      }
      await pause()
    }
    probing.delete(endpoint)
    if (unreachable.delete(endpoint)) onChange()
  }

  async function checkConnections(): Promise<void> {
    const timeouts = countTcpTimeouts()
    if (timeouts === knownTimeouts) return
    knownTimeouts = timeouts
    const clients = await countClients()
    if (clients === 0) return
    const stalled = await listStalledConnections()
    for (const { remote } of stalled) if (!probing.has(remote)) void probeUntilReachable(remote)
    const abandoned = stalled
      .filter(({ remote }) => unreachable.has(remote) && !endpoints?.selected.has(remote))
      .filter(({ isConnecting, retransmissions }) => !isConnecting && retransmissions >= ABORT_AFTER_RETRANSMISSIONS)
    // HAProxy then retries the idempotent requests.
    await abortSockets(HOST_NAMESPACE, abandoned)
    await pause(Math.floor(clients / CLIENTS_PER_INTERVAL))
  }

  async function poll(): Promise<void> {
    isPolling = true
    while (!signal.aborted && endpoints?.redundant.size) {
      await checkConnections().catch((error: unknown) => {
        if (!signal.aborted) warnOnce("failed to check the ingress proxy's connections", error)
      })
      await pause()
    }
    isPolling = false
  }

  return {
    unreachable,
    follow(next) {
      endpoints = next
      if (!isPolling) void poll()
    },
  }
}

/** A refusal is a response: it costs a request no time, and the application may be back at any moment. */
async function isReachable(endpoint: string): Promise<boolean> {
  const [host = '', port] = endpoint.split(':')
  return (await probeTcp(host, Number(port), PROBE_TIMEOUT_MS)) !== 'unreachable'
}
