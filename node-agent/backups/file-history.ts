/** What the timestamps of a file reveal about its past, and the hashes by which a backup remembers it. Pure. */
import { createHash } from 'node:crypto'
import type { Baseline } from '../../crds/backup/volume-backup.ts'
import type { Entry } from './top-files.ts'

const HASH_CHARS = 5
/** Writing a file in one go takes less than this time, plus its size at this speed. */
const WRITE_MS = 1_000
const SLOW_BYTES_PER_MS = 20_000

/** Whether the entry is from before the baseline, or was created by a move or restore. */
export function predates({ birthMs, changedMs }: Entry, { snapshotTime, copiedTime }: Baseline): boolean {
  if (copiedTime !== undefined) return birthMs === undefined || birthMs <= Date.parse(copiedTime)
  return (birthMs ?? changedMs) <= Date.parse(snapshotTime)
}

/** Whether the file was written to again after its creation. */
export function wasUpdated({ birthMs, modifiedMs, bytes }: Entry, writeMs = WRITE_MS): boolean {
  return birthMs !== undefined && modifiedMs - birthMs > writeMs + bytes / SLOW_BYTES_PER_MS
}

/** File systems reuse inode numbers, so these count only without a birth time. */
export function hashIdentity({ birthMs, inode }: Entry): string {
  return hash([birthMs ?? inode])
}

export function hash(values: readonly unknown[]): string {
  return createHash('sha256').update(JSON.stringify(values)).digest('base64url').slice(0, HASH_CHARS)
}
