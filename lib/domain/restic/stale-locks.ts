/**
 * Removes the lock that restic leaves if it loses its connection or is killed. Only the same host can tell that such a
 * lock is stale, and it may be cut off from the repository for a while.
 */
import { withDeadline } from '../../time/deadline.ts'

type Unlock = (signal: AbortSignal) => Promise<unknown>

const INTERVAL_MS = 60_000
const TIMEOUT_MS = 15_000
/** After 30 minutes, every host treats the lock as stale. */
const MAX_ATTEMPTS = 30

/** By repository URL. */
const timers = new Map<string, NodeJS.Timeout>()

/** Calls `unlock` at intervals until it succeeds. Waiting does not keep the process alive. */
export function scheduleUnlock(url: string, unlock: Unlock, intervalMs = INTERVAL_MS): void {
  const schedule = (attempt: number): void => {
    const run = (): void => {
      timers.delete(url)
      withDeadline(undefined, TIMEOUT_MS, unlock).catch(() => schedule(attempt + 1))
    }
    if (attempt <= MAX_ATTEMPTS && !timers.has(url)) timers.set(url, setTimeout(run, intervalMs).unref())
  }
  clearTimeout(timers.get(url))
  timers.delete(url)
  schedule(1)
}
