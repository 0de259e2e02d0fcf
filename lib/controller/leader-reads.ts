/**
 * Detects a leader that renews its lease, but cannot observe the fleet. A path that drops large packets passes the small
 * renewals, and stalls the watches without an error.
 */
import { type Clock, sleep } from '../time/clock.ts'

/** Reads an object that needs more than one packet. Rejects if it does not arrive. */
export type TestRead = (call: { readonly signal: AbortSignal; readonly timeoutMs: number }) => Promise<unknown>

type ReadTiming = Readonly<Record<'leaseDurationMs' | 'renewEveryMs' | 'retryEveryMs', number>>

export interface ReadMonitor {
  /** Resolves after `signal` has aborted. */
  run(signal: AbortSignal): Promise<void>
  /** Whether all reads have failed for two durations of the lease. */
  isFailing(): boolean
  /** Forgets the failures, as after an outage of the whole API. */
  reset(): void
}

const RENEWALS_PER_READ = 5

export function createReadMonitor(read: TestRead | undefined, timing: ReadTiming, clock: Clock): ReadMonitor {
  let failingSinceMs: number | undefined
  let resetAtMs = Number.NEGATIVE_INFINITY
  const nextDelayMs = (): number =>
    failingSinceMs === undefined ? RENEWALS_PER_READ * timing.renewEveryMs : timing.retryEveryMs
  return {
    run: async (signal) => {
      while (read && (await sleep(clock, nextDelayMs(), signal))) {
        const startedMs = clock.monotonicMs()
        try {
          await read({ signal, timeoutMs: timing.leaseDurationMs })
          failingSinceMs = undefined
        } catch {
          failingSinceMs ??= startedMs
        }
      }
    },
    isFailing: () =>
      failingSinceMs !== undefined &&
      clock.monotonicMs() - Math.max(failingSinceMs, resetAtMs) >= 2 * timing.leaseDurationMs,
    reset: () => {
      resetAtMs = clock.monotonicMs()
    },
  }
}
