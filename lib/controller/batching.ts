/**
 * Postpones writes that a later one is likely to supersede, but only while the API server is busy. A lone change is
 * written at once.
 */
import type { Clock } from '../time/clock.ts'

export interface ServerLoad {
  /** Whether this process's requests have been queuing up at the API server. */
  isBusy(): boolean
}

export interface LoadMeter extends ServerLoad {
  /** Counts a request until it settles, and returns it. */
  track<T>(request: Promise<T>): Promise<T>
}

/** Requests in flight beyond this number add their waiting time to the backlog. Fewer drain it. */
const NORMAL_IN_FLIGHT = 2
const BUSY_BACKLOG_MS = 500
/** Limits how long the server counts as busy after the last response, to 200 ms. */
const MAX_BACKLOG_MS = 900
const POLL_MS = 50

/** Measures concurrency, because the request rate that saturates a server depends on its hardware. */
export function createLoadMeter(clock: Clock): LoadMeter {
  let inFlight = 0
  let backlogMs = 0
  let updatedMs = clock.monotonicMs()
  const update = (): void => {
    const nowMs = clock.monotonicMs()
    const growthMs = (inFlight - NORMAL_IN_FLIGHT) * (nowMs - updatedMs)
    backlogMs = Math.max(0, Math.min(MAX_BACKLOG_MS, backlogMs + growthMs))
    updatedMs = nowMs
  }
  const onSettled = (): void => {
    update()
    inFlight--
  }
  return {
    isBusy: () => {
      update()
      return backlogMs > BUSY_BACKLOG_MS
    },
    track: (request) => {
      update()
      inFlight++
      request.then(onSettled, onSettled)
      return request
    },
  }
}

export interface Batching {
  /**
   * Returns true if the key's write must wait. The key is then enqueued once the server is no longer busy or
   * `maxDelayMs` have passed, and its next call returns false. Further calls can only shorten the wait.
   */
  postpone(key: string, maxDelayMs: number): boolean
  /** Must be called when a key no longer has anything to write. */
  forget(key: string): void
}

/** Without `load`, nothing is postponed. */
export function createBatching(load: ServerLoad | undefined, clock: Clock, enqueue: (key: string) => void): Batching {
  const deadlines = new Map<string, number>()
  /** Their writes make the server busy again, which must not postpone the rest a second time. */
  const released = new Set<string>()
  let isPolling = false
  const poll = (): void => {
    const cutoffMs = load?.isBusy() ? clock.monotonicMs() : Number.POSITIVE_INFINITY
    for (const [key, deadlineMs] of deadlines) {
      if (deadlineMs > cutoffMs) continue
      deadlines.delete(key)
      released.add(key)
      enqueue(key)
    }
    isPolling = deadlines.size > 0
    if (isPolling) clock.timer(POLL_MS, poll)
  }
  const forget = (key: string): void => {
    deadlines.delete(key)
    released.delete(key)
  }
  return {
    forget,
    postpone: (key, maxDelayMs) => {
      if (maxDelayMs <= 0 || released.has(key) || !load?.isBusy()) {
        forget(key)
        return false
      }
      const deadlineMs = clock.monotonicMs() + maxDelayMs
      deadlines.set(key, Math.min(deadlineMs, deadlines.get(key) ?? deadlineMs))
      if (!isPolling) clock.timer(POLL_MS, poll)
      isPolling = true
      return true
    },
  }
}
