/** Repeats requests while the server is unavailable. */

import { createBackoff } from '../../../async/backoff.ts'
import { retry } from '../../../async/retry.ts'
import { isTransientError } from './watch.ts'

interface RetryOptions {
  /** On the monotonic clock. Defaults to no limit. */
  readonly untilMs?: number
  readonly onRetry?: (error: unknown) => void
}

/** `work` must be safe to repeat. Rejects with a permanent error, or with the last one on abort or at the deadline. */
export async function retryTransient<T>(
  signal: AbortSignal,
  work: () => Promise<T>,
  { untilMs = Number.POSITIVE_INFINITY, onRetry }: RetryOptions = {},
): Promise<T> {
  const backoff = createBackoff({ firstMs: 200, maxMs: 3_000 })
  return await retry(work, {
    isRetryable: (error) => isTransientError(error) && performance.now() < untilMs,
    onRetry,
    delayMs: backoff.nextMs,
    signal,
  })
}
