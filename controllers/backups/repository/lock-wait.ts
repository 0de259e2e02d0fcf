/**
 * Postpones the tasks that find the repository locked. A host that crashes while restic runs leaves a lock, which other
 * hosts may remove only after 30 minutes. It expires by itself, so only a lock that lasts longer is a failure.
 */
import type { RepositoryTask } from '../../../crds/backup/backup-repository.ts'
import { ResticError } from '../../../lib/restic/run.ts'

export interface LockWait {
  /** Records the outcome of an attempt, and returns whether the task stays due instead of having a result. */
  postpones(task: RepositoryTask, error: unknown, nowMs: number): boolean
  /** The time until the next attempt, or Infinity if no task waits. */
  retryAfterMs(nowMs: number): number
}

/** Each attempt holds up backups while restic waits for the lock. */
const RETRY_MS = 5 * 60_000
/** restic's 30 minutes, and a margin for the holder's clock. */
const LIMIT_MS = 35 * 60_000

export function createLockWait(): LockWait {
  const lockedSinceMs = new Map<RepositoryTask, number>()
  const postpones: LockWait['postpones'] = (task, error, nowMs) => {
    const isLocked = error instanceof ResticError && error.reason === 'Locked'
    if (!isLocked) {
      lockedSinceMs.delete(task)
      return false
    }
    const sinceMs = lockedSinceMs.get(task) ?? nowMs
    lockedSinceMs.set(task, sinceMs)
    return nowMs - sinceMs < LIMIT_MS
  }
  const retryAfterMs: LockWait['retryAfterMs'] = (nowMs) => {
    const isWaiting = [...lockedSinceMs.values()].some((sinceMs) => nowMs - sinceMs < LIMIT_MS + RETRY_MS)
    return isWaiting ? RETRY_MS : Number.POSITIVE_INFINITY
  }
  return { postpones, retryAfterMs }
}
