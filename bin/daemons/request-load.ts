/** Detects sustained request load. Unlike CPU usage, the request rate ignores startup, uploads and a crowded host. */
import { subscribe } from 'node:diagnostics_channel'
import { type Clock, systemClock } from '../../lib/time/clock.ts'

/** The load is sustained once this many requests arrive within `PERIOD_MS`. */
const MIN_REQUESTS = 1_000
const PERIOD_MS = 2_000
/** How long the state outlasts the last such period. */
const HOLD_MS = 10_000

/** Returns a function that reports whether the HTTP servers of this process are under sustained load. */
export function watchRequestLoad(clock: Clock = systemClock): () => boolean {
  let requests = 0
  let periodStartMs = Number.NEGATIVE_INFINITY
  let sustainedUntilMs = Number.NEGATIVE_INFINITY
  subscribe('http.server.request.start', () => {
    const nowMs = clock.monotonicMs()
    if (nowMs - periodStartMs > PERIOD_MS) {
      periodStartMs = nowMs
      requests = 0
    }
    requests += 1
    if (requests === MIN_REQUESTS) sustainedUntilMs = nowMs + HOLD_MS
  })
  return () => clock.monotonicMs() < sustainedUntilMs
}
