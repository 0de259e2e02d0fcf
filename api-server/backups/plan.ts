/** The decisions of scheduled backups: when one is due, and which files may be deleted. */
import { backoffMs } from '../../lib/async/backoff.ts'

export interface BackupFile {
  readonly path: string
  /** When the snapshot was taken, in Unix milliseconds. */
  readonly takenAtMs: number
  readonly bytes: number
}

export interface Disk {
  readonly freeBytes: number
  readonly totalBytes: number
  /** The space that backups leave to the store and to other programs. */
  readonly reservedBytes: number
}

const MAX_RESERVED_BYTES = 5 * 1024 ** 3
const RETRY_BACKOFF = { firstMs: 10_000, maxMs: 15 * 60_000, jitter: 0 }
/** A backup that is dated further ahead than this was taken before the clock was set back. */
const CLOCK_TOLERANCE_MS = 60_000

export const reservedBytesOf = (totalBytes: number): number => Math.min(Math.ceil(totalBytes / 10), MAX_RESERVED_BYTES)

const isInFuture = (timeMs: number, nowMs: number) => timeMs > nowMs + CLOCK_TOLERANCE_MS

/** In the order of writing. Files dated in the future count as the oldest, so they cannot displace new ones. */
export function oldestFirst(files: readonly BackupFile[], nowMs: number): BackupFile[] {
  const rank = ({ takenAtMs }: BackupFile) => Number(!isInFuture(takenAtMs, nowMs))
  return files.toSorted((one, other) => rank(one) - rank(other) || one.takenAtMs - other.takenAtMs)
}

export interface Attempts {
  /** When the newest good backup was taken. */
  readonly succeededAtMs?: number | undefined
  /** The latest of `count` consecutive failures. */
  readonly failure?: { readonly atMs: number; readonly count: number } | undefined
}

/** Milliseconds until the next attempt; 0 if it is due. Missed intervals result in one backup. */
export function dueInMs({ succeededAtMs, failure }: Attempts, intervalMs: number, nowMs: number): number {
  const sinceMs = failure?.atMs ?? succeededAtMs
  if (sinceMs === undefined || isInFuture(sinceMs, nowMs)) return 0
  const delayMs = failure ? backoffMs(RETRY_BACKOFF, failure.count - 1) : intervalMs
  return Math.max(0, sinceMs + Math.min(delayMs, intervalMs) - nowMs)
}

/** The files beyond `retention`, given all files oldest first. `newest` was just verified and always stays. */
export function planRetention(files: readonly BackupFile[], newest: BackupFile, retention: number): BackupFile[] {
  const older = files.filter(({ path }) => path !== newest.path)
  return older.slice(0, Math.max(0, older.length - (retention - 1)))
}

/**
 * The fewest files from the start of `expendable` whose deletion makes room for `neededBytes`. Undefined if deleting
 * all of them is not enough, in which case none should be deleted.
 */
export function planDeletionsForSpace(
  expendable: readonly BackupFile[],
  disk: Disk,
  neededBytes: number,
): BackupFile[] | undefined {
  let missingBytes = neededBytes + disk.reservedBytes - disk.freeBytes
  const chosen: BackupFile[] = []
  for (const file of expendable) {
    if (missingBytes <= 0) break
    chosen.push(file)
    missingBytes -= file.bytes
  }
  return missingBytes <= 0 ? chosen : undefined
}
