/**
 * Postpones the tasks that find the repository locked. A host that crashes while restic runs leaves a lock, which other
 * hosts may remove only after 30 minutes. It expires by itself, so only a lock that lasts longer is a failure. Pure.
 */
import type { BackupRepository } from '../../../crds/backup/backup-repository.ts'

const LOCKING_TASKS = ['retention', 'prune', 'verification'] as const
export type LockingTask = (typeof LOCKING_TASKS)[number]

/** Each attempt holds up backups while restic waits for the lock. */
const RETRY_MS = 5 * 60_000
/** restic's 30 minutes, and a margin for the holder's clock. */
const LIMIT_MS = 35 * 60_000

/** Whether a task that has found the repository locked since that time stays due, instead of having a result. */
export function isPostponed(lockedSinceTime: string, nowMs: number): boolean {
  return nowMs - Date.parse(lockedSinceTime) < LIMIT_MS
}

/** The time until the next attempt, or Infinity if no task waits. */
export function lockRetryAfterMs({ status }: Pick<BackupRepository, 'status'>, nowMs: number): number {
  const times = LOCKING_TASKS.flatMap((task) => status?.[task]?.lockedSinceTime ?? [])
  // The last attempt must fall after the limit.
  return times.some((time) => isPostponed(time, nowMs - RETRY_MS)) ? RETRY_MS : Number.POSITIVE_INFINITY
}
