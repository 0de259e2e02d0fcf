import { configureTimeouts, DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { TIMEOUT_FACTOR } from '../timeouts.ts'

/**
 * Stretches the product's leases and timeouts as an operator would on a slow host, in this process and its children.
 * For tests that lose no machine, and whose bursts of requests exceed the defaults under load. Call it first.
 */
export function tolerateSlowHost(): void {
  const leaseMs = TIMEOUT_FACTOR * DEFAULT_LEASE_DURATION_MS
  configureTimeouts(leaseMs)
  // Each command configures the timeouts again from the environment, also when it runs in this process.
  process.env.FLOTILLA_LEASE_DURATION = `${leaseMs / 1_000}s`
}
