/**
 * A reconcile loop for a single subject, such as a machine's routes. Unlike a controller, it has no keys and no
 * deadline, and stops only after the sync in progress has settled, so that the caller can clean up safely.
 */

import { type BackoffOptions, backoffMs } from '../async/backoff.ts'
import { type Clock, sleep, systemClock } from '../time/clock.ts'
import type { Result } from './controller.ts'
import { type HealthOptions, type HealthTracker, trackHealth } from './health.ts'

/** Sync again immediately, without coalescing. */
export const AGAIN: Result = { requeueAfterMs: 0 }

/** `error` is a failure that did not end the sync. It counts against the loop's health, but causes no retry. */
export type SyncResult = Result & { readonly error?: unknown }

export interface LoopOptions extends HealthOptions {
  /** Must be idempotent. Calls never overlap. */
  readonly sync: () => Promise<SyncResult>
  /** The delay after a sync that is DONE. By default, the loop waits for `wake`. */
  readonly resyncMs?: number
  /** Without it, a failed sync rejects the run. */
  readonly retry?: {
    /** A fixed delay, or a backoff that the next success resets. */
    readonly delayMs: number | BackoffOptions
    /** Not called once the signal has aborted, which is then the likely cause. */
    readonly onError: (error: unknown) => void
  }
  /** Follows each delay, so that a burst of changes shares one sync. May depend on the duration of the last sync. */
  readonly coalesceMs?: number | ((syncMs: number) => number)
  /** The delay before the first sync. */
  readonly initialDelayMs?: number
  /** Checked before each sync. True ends the run. */
  readonly until?: () => boolean
}

export interface Loop {
  /** Ends the current delay, or else the next one. Any number of calls cause one sync. */
  readonly wake: () => void
  /**
   * Syncs until `signal` aborts. A sync may await a nested run, for a phase that has its own setup and cleanup; `wake`
   * then applies to that run. Runs must not overlap otherwise.
   */
  run(options: LoopOptions, signal: AbortSignal): Promise<void>
}

/** Creating a loop is separate from running it, because the sources that `sync` reads need `wake` first. */
export function createLoop(clock: Clock = systemClock): Loop {
  const { wake, wait } = createWaker(clock)

  const repeat = async (options: LoopOptions, health: HealthTracker, signal: AbortSignal): Promise<void> => {
    const { coalesceMs = 0, initialDelayMs, until } = options
    const attemptSync = createAttempt(options, health, signal)
    if (initialDelayMs !== undefined) await wait(initialDelayMs, signal)
    while (!signal.aborted && !until?.()) {
      const startedMs = clock.monotonicMs()
      const delayMs = await attemptSync()
      if (delayMs !== undefined && delayMs <= 0) continue
      const syncMs = clock.monotonicMs() - startedMs
      await wait(delayMs, signal)
      const windowMs = typeof coalesceMs === 'number' ? coalesceMs : coalesceMs(syncMs)
      if (windowMs > 0) await sleep(clock, windowMs, signal)
    }
  }

  const run: Loop['run'] = (options, signal) => {
    const health = trackHealth(signal, options)
    return repeat(options, health, signal).finally(health.close)
  }

  return { wake, run }
}

/** Runs a loop that no event wakes. */
export function runLoop(options: LoopOptions, signal: AbortSignal): Promise<void> {
  return createLoop().run(options, signal)
}

/** The returned function syncs once, and resolves with the delay until the next sync, if one is due. */
function createAttempt(
  { sync, resyncMs, retry }: LoopOptions,
  health: HealthTracker,
  signal: AbortSignal,
): () => Promise<number | undefined> {
  let failures = 0
  return async () => {
    health.begin()
    try {
      const { requeueAfterMs, error } = await sync()
      health.end(error)
      failures = 0
      return requeueAfterMs ?? resyncMs
    } catch (error) {
      health.end(error)
      if (retry === undefined) throw error
      if (!signal.aborted) retry.onError(error)
      return typeof retry.delayMs === 'number' ? retry.delayMs : backoffMs(retry.delayMs, failures++)
    }
  }
}

/** A flag that `wake` sets and `wait` clears. */
interface Waker {
  readonly wake: () => void
  /** Resolves when the flag is or becomes set, after `timeoutMs`, or when `signal` aborts. */
  readonly wait: (timeoutMs: number | undefined, signal: AbortSignal) => Promise<void>
}

function createWaker(clock: Clock): Waker {
  let isSet = false
  let endWait: (() => void) | undefined
  const block: Waker['wait'] = (timeoutMs, signal) =>
    new Promise((resolve) => {
      const end = (): void => {
        endWait = undefined
        cancelTimer?.()
        signal.removeEventListener('abort', end)
        resolve()
      }
      const cancelTimer = timeoutMs === undefined ? undefined : clock.timer(timeoutMs, end)
      signal.addEventListener('abort', end)
      endWait = end
    })
  return {
    wake: () => {
      isSet = true
      endWait?.()
    },
    wait: async (timeoutMs, signal) => {
      if (!isSet && !signal.aborted) await block(timeoutMs, signal)
      isSet = false
    },
  }
}
