/**
 * The machine's heartbeat: a Lease that is renewed four times per lease duration. The controllers declare a machine lost
 * by the time since they saw it change, not by its timestamps.
 */
import type { Logger } from 'pino'
import { MACHINE_LEASES } from '../../crds/group.ts'
import { Lease } from '../../crds/kubernetes/index.ts'
import { UNTRACKED } from '../../crds/kubernetes/lease.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { monotonicUs, sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { RebootReporter } from './reboots.ts'

interface HeartbeatOptions {
  readonly client: Pick<ApiClient, 'create' | 'get' | 'patch'>
  readonly machineName: string
  readonly leaseDurationMs: number
  readonly reboots?: Pick<RebootReporter, 'readLastHeartbeat'>
  /** Called after a successful renewal with its send time, in monotonic µs. Must not reject. */
  readonly onRenewed?: (sentAtUs: number) => Promise<void>
  /** Called after every attempt, with its error or undefined. */
  readonly onOutcome?: (error: unknown) => void
  readonly log: Logger
}

const RENEWALS_PER_LEASE = 4
/** With a long lease, a renewal times out after an eighth of it. */
const TIMEOUT_MS = 1_000
/** With a long lease, a failed renewal is retried before the next one is due. */
const RETRY_MS = 2_000
const MAX_PROBE_FACTOR = 4

export function heartbeat(options: HeartbeatOptions): Runnable {
  return { name: 'heartbeat', start: (signal) => runHeartbeat(options, signal) }
}

/** Not a `Loop`, whose delays start when a sync ends: a slow or failed request must not postpone the next renewal. */
async function runHeartbeat(options: HeartbeatOptions, signal: AbortSignal): Promise<void> {
  const everyMs = options.leaseDurationMs / RENEWALS_PER_LEASE
  let failures = 0
  const logFailure = failureLogger(options.log)
  do {
    const beganMs = performance.now()
    try {
      // Read first: a machine that can send but not receive would otherwise keep renewing over its open connections.
      if (failures > 0) await probeServer(options, failures, signal)
      await options.reboots?.readLastHeartbeat(requestOptions(options, signal))
      const sentAtUs = monotonicUs()
      await renew(options, signal)
      // Not awaited: a slow service manager must not delay the next heartbeat.
      void options.onRenewed?.(sentAtUs)
      if (failures > 0) options.log.info({ failures }, 'heartbeat recovered')
      failures = 0
      options.onOutcome?.(undefined)
    } catch (error) {
      failures += 1
      if (signal.aborted) return
      logFailure(error, failures)
      options.onOutcome?.(error)
    }
    // The interval includes the duration of the request.
    const intervalMs = failures > 0 ? retryIntervalMs(options) : everyMs
    if (!(await sleep(systemClock, Math.max(0, intervalMs - (performance.now() - beganMs)), signal))) return
  } while (!signal.aborted)
}

/** Logs a run of failures once, and each new reason for a 401: other parts of the agent do not report those. */
function failureLogger(log: Logger): (error: unknown, failures: number) => void {
  let rejection: string | undefined
  return (error, failures) => {
    if (failures === 1) rejection = undefined
    if (isApiError(error, 401) && error.message !== rejection) {
      rejection = error.message
      log.error(`the API server rejects this machine: ${rejection}`)
    } else log[failures === 1 ? 'warn' : 'debug']({ failures, err: error }, 'heartbeat failed')
  }
}

/**
 * Resolves on any response from the server. It waits longer after each failure: a timeout closes the connection, and a
 * busy server may need more than a renewal's timeout for the new handshake alone.
 */
async function probeServer(options: HeartbeatOptions, failures: number, signal: AbortSignal): Promise<void> {
  const call = requestOptions(options, signal)
  const timeoutMs = baseTimeoutMs(options) * Math.min(failures + 1, MAX_PROBE_FACTOR)
  await options.client.get(Lease, options.machineName, { ...call, timeoutMs }).catch((error: unknown) => {
    if (!isApiError(error)) throw error
  })
}

function baseTimeoutMs({ leaseDurationMs }: HeartbeatOptions): number {
  return Math.min(scaledTimeout(TIMEOUT_MS, leaseDurationMs), leaseDurationMs / RENEWALS_PER_LEASE)
}

function retryIntervalMs({ leaseDurationMs }: HeartbeatOptions): number {
  return Math.min(leaseDurationMs / RENEWALS_PER_LEASE, RETRY_MS)
}

/**
 * A timeout closes the connection, so a request is not aborted before its retry is due. That still leaves a quarter of
 * the lease to reach another server before exclusive units are stopped.
 */
function requestOptions(options: HeartbeatOptions, signal: AbortSignal) {
  const timeoutMs = Math.max(baseTimeoutMs(options), retryIntervalMs(options))
  return { namespace: MACHINE_LEASES, timeoutMs, signal }
}

async function renew(options: HeartbeatOptions, signal: AbortSignal): Promise<void> {
  const { client, machineName, leaseDurationMs } = options
  const now = microTime(new Date())
  const spec = {
    holderIdentity: machineName,
    leaseDurationSeconds: Math.max(1, Math.ceil(leaseDurationMs / 1000)),
    renewTime: now,
  }
  const call = requestOptions(options, signal)
  try {
    await client.patch(Lease, machineName, { type: 'merge', body: { metadata: UNTRACKED, spec }, ...call })
  } catch (error) {
    if (!isApiError(error, 404)) throw error
    await client.create(Lease, { metadata: { name: machineName }, spec: { ...spec, acquireTime: now } }, call)
  }
}

/**
 * Whether the server has stored a renewal from within the last lease duration. The Lease is read, because a renewal
 * that timed out may still have been stored. False if it cannot be read; the heartbeat logs such errors.
 */
export async function hasValidLease(
  { client, machineName, leaseDurationMs }: Pick<HeartbeatOptions, 'client' | 'machineName' | 'leaseDurationMs'>,
  signal: AbortSignal,
): Promise<boolean> {
  const lease = await client.get(Lease, machineName, { namespace: MACHINE_LEASES, signal }).catch(() => undefined)
  // The time is in the future if the clock was set back.
  return Math.abs(Date.now() - Date.parse(lease?.spec?.renewTime ?? '')) < leaseDurationMs
}

/** Kubernetes' MicroTime: always six digits. */
function microTime(time: Date): string {
  return time.toISOString().replace('Z', '000Z')
}
