import { setTimeout as delay } from 'node:timers/promises'
import { TIMEOUT_FACTOR } from './timeouts.ts'

/**
 * Settles like `promise`, or rejects after `timeoutMs` (times `patience`) with an error that names `what`. The
 * underlying operation is not canceled and needs its own deadline.
 */
export async function within<T>(
  timeoutMs: number,
  promise: Promise<T>,
  what: string,
  patience = TIMEOUT_FACTOR,
): Promise<T> {
  const done = new AbortController()
  const expired = delay(timeoutMs * patience, undefined, { signal: done.signal }).then(() => {
    throw new Error(`${what}: not within ${timeoutMs * patience} ms`)
  })
  // If the promise wins, the aborted delay rejects without a handler.
  expired.catch(() => undefined)
  try {
    return await Promise.race([promise, expired])
  } finally {
    done.abort()
  }
}
