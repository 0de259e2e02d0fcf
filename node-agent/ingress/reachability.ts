/**
 * Detects endpoints that drop packets, without waiting for their machine's lease and without the control plane. Only an
 * endpoint with a stalled connection is probed. HAProxy's own health checks would connect to every endpoint from every
 * machine all the time, and would also take the last endpoint of a Service out of use.
 */
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { createWarnOnce } from '../warn-once.ts'
import { hasClients } from './admin-socket.ts'
import type { EndpointUse } from './plan.ts'
import { abortConnections, countTcpTimeouts, listStalledConnections } from './stalled-connections.ts'

export interface ReachabilityMonitor {
  /** As `ADDRESS:PORT`. */
  readonly unreachable: ReadonlySet<string>
  /** Sets the endpoints to monitor. Without any, the monitor does nothing. */
  follow(endpoints: EndpointUse | undefined): void
}

const INTERVAL_MS = 1_000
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
  const pause = (): Promise<void> => delay(INTERVAL_MS, undefined, { ref: false })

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
    if (!(await hasClients())) return
    const stalled = await listStalledConnections(signal)
    for (const { endpoint } of stalled) if (!probing.has(endpoint)) void probeUntilReachable(endpoint)
    const abandoned = stalled
      .filter(({ endpoint }) => unreachable.has(endpoint) && !endpoints?.selected.has(endpoint))
      .filter(({ isEstablished, retransmissions }) => isEstablished && retransmissions >= ABORT_AFTER_RETRANSMISSIONS)
    await abortConnections(abandoned, signal)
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
function isReachable(endpoint: string): Promise<boolean> {
  const [host = '', port] = endpoint.split(':')
  return new Promise((resolve) => {
    const socket = connect({ host, port: Number(port), timeout: PROBE_TIMEOUT_MS }).unref()
    const finish = (result: boolean): void => {
      socket.destroy()
      resolve(result)
    }
    socket.once('connect', () => finish(true))
    socket.once('error', ({ code }: NodeJS.ErrnoException) => finish(code !== 'EHOSTUNREACH' && code !== 'ENETUNREACH'))
    // If the agent itself was stalled, the timer fires before a response that has already arrived is read.
    socket.once('timeout', () => setImmediate(finish, false))
  })
}
