/** Writes a loop's cache, so that a read-only, full or hung disk does not stop the loop. */
import type { Logger } from 'pino'
import { settlesWithin } from '../lib/async/settles-within.ts'
import { trackHealth } from '../lib/controller/health.ts'
import { scaledTimeout } from '../lib/time/timeouts.ts'

type Write = () => Promise<unknown>

/**
 * Waits briefly for the write, and never rejects. A failed write is retried until a newer one replaces it. Only one runs
 * at a time, because each call to a hung disk blocks a thread.
 */
export type CacheWriter = (write: Write) => Promise<void>

const WAIT_MS = 1_000
const RETRY_MS = 10_000

export function createCacheWriter(name: string, log: Logger, signal: AbortSignal): CacheWriter {
  const health = trackHealth(signal, { name: `saving ${name}` })
  signal.addEventListener('abort', health.close, { once: true })
  let next: Write | undefined
  let isWriting = false
  let hasFailed = false
  let retry: NodeJS.Timeout | undefined

  async function attempt(write: Write): Promise<void> {
    clearTimeout(retry)
    health.begin()
    try {
      await write()
      health.end()
      hasFailed = false
    } catch (err) {
      health.end(err)
      if (!hasFailed) log.warn({ err }, `failed to save ${name}, will retry`)
      hasFailed = true
      retry = setTimeout(() => signal.aborted || submit(write), RETRY_MS).unref()
    }
  }

  async function drain(): Promise<void> {
    isWriting = true
    while (next) {
      const write = next
      next = undefined
      await attempt(write)
    }
    isWriting = false
  }

  async function submit(write: Write): Promise<void> {
    next = write
    if (!isWriting) await settlesWithin(drain(), scaledTimeout(WAIT_MS))
  }

  return submit
}
