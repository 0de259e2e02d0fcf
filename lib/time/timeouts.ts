/**
 * Timeouts for slow hosts. The constants in the code are chosen for the default machine lease. A longer
 * `--lease-duration` declares that the host or network is slow, and stretches them by the same factor.
 */

export const DEFAULT_LEASE_DURATION_MS = 8_000

/** How long a command waits for a server that neither answers nor refuses. It has no retry loop, and a user can cancel it. */
export const COMMAND_TIMEOUT_MS = 30_000

/** Scaling stops here, so that a hung call is still retried. */
const MAX_SCALED_MS = 300_000

let processLeaseMs = DEFAULT_LEASE_DURATION_MS

/** Sets the lease that this process scales its timeouts by. Called once, before a command starts. */
export function configureTimeouts(leaseDurationMs: number): void {
  processLeaseMs = leaseDurationMs
}

/** The lease that this process was configured with. A server's is the fleet's. */
export function processLeaseDurationMs(): number {
  return processLeaseMs
}

/**
 * Stretches `baseMs` by the lease; a short lease never shortens it. Call it where the timeout is used, not at module
 * load, and only for our own limits: a timeout that a user specified (a probe's, a grace period) is taken literally.
 */
export function scaledTimeout(baseMs: number, leaseDurationMs = processLeaseMs): number {
  const scaledMs = Math.round((baseMs * leaseDurationMs) / DEFAULT_LEASE_DURATION_MS)
  return Math.max(baseMs, Math.min(scaledMs, MAX_SCALED_MS))
}
