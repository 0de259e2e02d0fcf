/** Limits the byte rate of a stream with a token bucket that allows a one-second burst. */
import { type Clock, sleep, systemClock } from '../../lib/time/clock.ts'

export interface Throttle {
  /** Resolves when the bytes are within the limit or `signal` aborts. */
  take(bytes: number, signal: AbortSignal): Promise<void>
}

const BURST_MS = 1_000

/** No limit when `bytesPerSecond` is undefined. */
export function createThrottle(bytesPerSecond: number | undefined, clock: Clock = systemClock): Throttle {
  if (bytesPerSecond === undefined) return { take: async () => {} }
  /** The time at which all bytes taken so far are within the limit. */
  let paidMs = clock.monotonicMs()
  return {
    take: async (bytes, signal) => {
      const nowMs = clock.monotonicMs()
      paidMs = Math.max(paidMs, nowMs - BURST_MS) + (bytes / bytesPerSecond) * 1_000
      if (paidMs > nowMs) await sleep(clock, paidMs - nowMs, signal)
    },
  }
}
