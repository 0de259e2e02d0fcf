import { setTimeout as delay } from 'node:timers/promises'

/** Options for polling a condition that has no notification, such as a frozen cgroup or a new socket. */
interface WaitOptions<T> {
  readonly timeoutMs: number
  /** What is awaited, for the error. */
  readonly what: string
  readonly everyMs?: number
  /** Replaces the error at the deadline with a result or another error. */
  readonly onTimeout?: () => T
  readonly signal?: AbortSignal | undefined
}

/** Resolves with the first value that is not undefined. Rejects at the deadline, on abort, or when `check` throws. */
export async function waitFor<T>(
  check: () => T | undefined | Promise<T | undefined>,
  { timeoutMs, what, everyMs = 10, onTimeout, signal }: WaitOptions<NoInfer<T>>,
): Promise<T> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    signal?.throwIfAborted()
    const seen = await check()
    if (seen !== undefined) return seen
    if (performance.now() >= deadline) {
      if (onTimeout) return onTimeout()
      throw new Error(`${what}: timed out after ${timeoutMs} ms`)
    }
    await delay(everyMs, undefined, { signal })
  }
}
