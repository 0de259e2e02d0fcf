/**
 * Finds a corrupt batch that no intact batch follows. A write interrupted by a power failure is indistinguishable from
 * an acknowledged write that the disk damaged later, so both are reported.
 *
 * The log is a ring, so the gaps between intact batches contain the remains of older ones whose headers were
 * overwritten. Those are arbitrary bytes, so a sector is suspect only if normal operation cannot produce its content.
 */
import type { Revision } from '../store.ts'
import { FIRST_RECORD_AT, FIRST_REVISION_AT, findBatches, MARKER_BYTES, SECTOR_BYTES } from './log-batch.ts'

export interface Expected {
  readonly marker: Buffer
  /** The revision after the last intact transaction. */
  readonly revision: Revision
  /** Whether these bytes begin a record that continues from the recovered state. */
  isNextRecord(bytes: Buffer): boolean
}

/** The offset of the first suspect sector, or undefined. */
export function findBrokenBatch(log: Buffer, expected: Expected): number | undefined {
  const ends = new Map(findBatches(log, expected.marker).map(({ at, end }) => [at, end]))
  let used = log.length
  while (used > 0 && log[used - 1] === 0) used--
  for (let at = 0, followsBatch = false; at < used; at = ends.get(at) ?? at + SECTOR_BYTES) {
    if (!ends.has(at)) {
      const sector = log.subarray(at, at + SECTOR_BYTES)
      // The log is written from its start, without holes.
      const isHole = followsBatch && sector.every((byte) => byte === 0)
      if (at === 0 || isHole || beginsBatch(log.subarray(at), expected)) return at
    }
    followsBatch = ends.has(at)
  }
  return undefined
}

/** Any one of three signs is enough, because the damage may have hit the others. */
function beginsBatch(bytes: Buffer, { marker, revision, isNextRecord }: Expected): boolean {
  if (marker.filter((byte, at) => bytes[at] === byte).length >= MARKER_BYTES / 2) return true
  if (bytes.length < FIRST_RECORD_AT) return false
  return bytes.readBigUInt64BE(FIRST_REVISION_AT) === revision || isNextRecord(bytes.subarray(FIRST_RECORD_AT))
}
