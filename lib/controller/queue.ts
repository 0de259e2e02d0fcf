/**
 * A work queue with client-go's semantics and exponential backoff. A key is never processed concurrently. Adding a
 * waiting key has no effect; adding a key that is being processed queues it again afterward. The queue holds only keys,
 * so the number of objects bounds its size.
 */

import { type BackoffOptions, backoffMs } from '../async/backoff.ts'
import { type Clock, systemClock } from '../time/clock.ts'

export interface WorkQueue {
  /** Queues `key`, optionally after a delay. An earlier add overrides the delay. */
  add(key: string, options?: { readonly afterMs?: number }): void
  /**
   * Requeues `key` with its own backoff, which doubles until `forget`. Returns the delay. An `add` shortens the delay,
   * but not below `minDelayMs`.
   */
  retry(key: string, minDelayMs?: number): number
  /** Resets the backoff of `key`. */
  forget(key: string): void
  /**
   * Waits for the next key, or resolves to undefined when `signal` aborts. The caller must call `done` for each key.
   */
  take(signal: AbortSignal): Promise<string | undefined>
  done(key: string): void
  /** Number of waiting keys, excluding delayed ones. */
  readonly size: number
  /** Drops all waiting and delayed keys. */
  clear(): void
}

/** Receives the events of a queue, for metrics. */
export interface QueueObserver {
  added(): void
  taken(waitedMs: number): void
}

export interface QueueOptions {
  readonly clock?: Clock
  readonly backoff?: BackoffOptions
}

interface Delayed {
  readonly dueMs: number
  readonly cancel: () => void
}

interface State {
  readonly clock: Clock
  readonly observer: QueueObserver | undefined
  /** Keys in insertion order, with the time each was added. Combines client-go's queue and dirty set. */
  readonly waiting: Map<string, number>
  readonly working: Set<string>
  /** Keys that were added while being processed. */
  readonly dirty: Set<string>
  readonly delayed: Map<string, Delayed>
  /** The time before which an `add` does not queue a key that is backing off. */
  readonly notBefore: Map<string, number>
  /** Wake-up callbacks of the idle workers. */
  readonly idleWorkers: Set<() => void>
}

export function createQueue(
  { clock = systemClock, backoff = { firstMs: 10, maxMs: 30_000 } }: QueueOptions = {},
  observer?: QueueObserver,
): WorkQueue {
  const state: State = {
    clock,
    observer,
    waiting: new Map(),
    working: new Set(),
    dirty: new Set(),
    delayed: new Map(),
    notBefore: new Map(),
    idleWorkers: new Set(),
  }
  const failures = new Map<string, number>()
  return {
    add: (key, { afterMs = 0 } = {}) => add(state, key, afterMs),
    retry: (key, minDelayMs = 0) => {
      const count = failures.get(key) ?? 0
      failures.set(key, count + 1)
      const afterMs = backoffMs(backoff, count)
      if (minDelayMs > 0) state.notBefore.set(key, clock.monotonicMs() + Math.min(afterMs, minDelayMs))
      add(state, key, afterMs)
      return afterMs
    },
    forget: (key) => void failures.delete(key),
    take: (signal) => take(state, signal),
    done: (key) => {
      state.working.delete(key)
      if (state.dirty.delete(key)) add(state, key, 0)
    },
    get size() {
      return state.waiting.size
    },
    clear: () => {
      for (const { cancel } of state.delayed.values()) cancel()
      for (const keys of [state.waiting, state.dirty, state.delayed, state.notBefore, failures]) keys.clear()
    },
  }
}

function add(state: State, key: string, afterMs: number): void {
  const notBeforeMs = state.notBefore.get(key)
  const delayMs = notBeforeMs === undefined ? afterMs : Math.max(afterMs, notBeforeMs - state.clock.monotonicMs())
  if (delayMs > 0) addLater(state, key, delayMs)
  else addNow(state, key)
}

function addNow(state: State, key: string): void {
  const { clock, observer, delayed, notBefore, working, dirty, waiting, idleWorkers } = state
  notBefore.delete(key)
  delayed.get(key)?.cancel()
  delayed.delete(key)
  if (working.has(key)) {
    dirty.add(key)
    return
  }
  if (!waiting.has(key)) {
    waiting.set(key, clock.monotonicMs())
    observer?.added()
  }
  const [wake] = idleWorkers
  if (!wake) return
  idleWorkers.delete(wake)
  wake()
}

function addLater(state: State, key: string, afterMs: number): void {
  const dueMs = state.clock.monotonicMs() + afterMs
  const earlier = state.delayed.get(key)
  if (earlier && earlier.dueMs <= dueMs) return
  earlier?.cancel()
  state.delayed.set(key, { dueMs, cancel: state.clock.timer(afterMs, () => addNow(state, key)) })
}

async function take(state: State, signal: AbortSignal): Promise<string | undefined> {
  while (!signal.aborted) {
    const [first] = state.waiting
    if (first !== undefined) {
      const [key, addedMs] = first
      state.observer?.taken(state.clock.monotonicMs() - addedMs)
      state.waiting.delete(key)
      state.working.add(key)
      return key
    }
    await wakeUp(state.idleWorkers, signal)
  }
  return undefined
}

/** Resolves when a key was added for this taker, or when `signal` fires. */
function wakeUp(idleWorkers: Set<() => void>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      signal.removeEventListener('abort', stop)
      resolve()
    }
    const stop = () => {
      idleWorkers.delete(wake)
      resolve()
    }
    idleWorkers.add(wake)
    signal.addEventListener('abort', stop, { once: true })
  })
}
