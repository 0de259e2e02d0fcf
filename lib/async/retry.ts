/** The retry loop. The console's page imports it too, so it uses no Node.js API. */
import { sleep, systemClock } from '../time/clock.ts'

/** Attempts are numbered from 1. Each callback receives the number of the attempt that has just failed. */
export interface RetryOptions {
  /** Including the first. Without a limit, `isRetryable` or `signal` must end the retries. */
  readonly attempts?: number
  /** By default, every error is retried. */
  readonly isRetryable?: (error: unknown, attempt: number) => boolean | Promise<boolean>
  /** Runs before the delay. If it throws, `retry` rejects with that error. */
  readonly onRetry?: ((error: unknown, attempt: number) => unknown) | undefined
  /** By default, the next attempt starts immediately. */
  readonly delayMs?: number | ((attempt: number, error: unknown) => number)
  /** Interrupts the delay and prevents further attempts. It does not cancel a running attempt. */
  readonly signal?: AbortSignal | undefined
}

/**
 * Calls `operation` until it succeeds. Rejects with its last error if that error is not retryable, no attempt is left,
 * or the signal has aborted.
 */
export async function retry<T>(operation: (attempt: number) => Promise<T>, options: RetryOptions): Promise<T> {
  const { attempts = Number.POSITIVE_INFINITY, isRetryable = () => true, onRetry, delayMs = 0, signal } = options
  for (let attempt = 1; ; attempt++) {
    try {
      return await operation(attempt)
    } catch (error) {
      if (attempt >= attempts || signal?.aborted || !(await isRetryable(error, attempt))) throw error
      await onRetry?.(error, attempt)
      const waitMs = typeof delayMs === 'number' ? delayMs : delayMs(attempt, error)
      if (waitMs > 0) await sleep(systemClock, waitMs, signal)
      if (signal?.aborted) throw error
    }
  }
}
