/** Repeats requests while the server is unavailable. */
import { createBackoff } from '../../../lib/controller/queue.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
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
  for (;;) {
    try {
      return await work()
    } catch (error) {
      if (!isTransientError(error) || performance.now() >= untilMs) throw error
      onRetry?.(error)
      if (!(await sleep(systemClock, backoff.nextMs(), signal))) throw error
    }
  }
}
