/**
 * The log's format: batches of transactions.
 *
 *     batch   marker 8 · checksum u32 · length u32 · first revision u64 · record…     at a multiple of 512 bytes
 *     record  length u32 · place u8 · a change, as lmdb's table `log` keeps it        place 0 begins the next revision
 *
 * Batches are ordered by revision, not by file offset. Those after lmdb's newest revision must be consecutive,
 * and a gap means corruption. For a broken batch after the last intact one, see log-damage.ts.
 */
import { crc32 } from 'node:zlib'
import type { Revision } from '../store.ts'

/** The changes of one transaction, each encoded. */
export type Records = readonly Buffer[]

export const SECTOR_BYTES = 512

/** The marker is random and private to the store, so that no stored value can imitate a batch. */
export const MARKER_BYTES = 8
const CHECKED_FROM = MARKER_BYTES + 4
export const FIRST_REVISION_AT = CHECKED_FROM + 4
const HEAD_BYTES = FIRST_REVISION_AT + 8
const RECORD_HEAD_BYTES = 4 + 1
export const FIRST_RECORD_AT = HEAD_BYTES + RECORD_HEAD_BYTES

export const roundUp = (bytes: number, to: number) => Math.ceil(bytes / to) * to

/** Encodes the transactions as one batch that starts at revision `first`. */
export function encodeBatch(marker: Buffer, first: Revision, transactions: readonly Records[]): Buffer {
  let length = HEAD_BYTES
  for (const records of transactions) for (const record of records) length += RECORD_HEAD_BYTES + record.length
  const bytes = Buffer.allocUnsafe(roundUp(length, SECTOR_BYTES)).fill(0, length)
  bytes.set(marker)
  bytes.writeUInt32BE(length, CHECKED_FROM)
  bytes.writeBigUInt64BE(first, FIRST_REVISION_AT)
  let at = HEAD_BYTES
  for (const records of transactions) {
    for (const [place, record] of records.entries()) {
      bytes.writeUInt32BE(record.length, at)
      bytes[at + 4] = place
      bytes.set(record, at + RECORD_HEAD_BYTES)
      at += RECORD_HEAD_BYTES + record.length
    }
  }
  bytes.writeUInt32BE(crc32(bytes.subarray(CHECKED_FROM, length)), MARKER_BYTES)
  return bytes
}

interface Batch {
  readonly first: Revision
  readonly transactions: readonly Records[]
  /** The batch's offsets, and the end of the preceding intact batch in the file. */
  readonly at: number
  readonly end: number
  readonly precedingEnd: number
}

/** Undefined if there is no intact batch at `at`. */
function decodeBatch(log: Buffer, at: number): Omit<Batch, 'precedingEnd'> | undefined {
  if (at % SECTOR_BYTES !== 0 || at + HEAD_BYTES > log.length) return undefined
  const length = log.readUInt32BE(at + CHECKED_FROM)
  if (length < HEAD_BYTES || at + length > log.length) return undefined
  const bytes = log.subarray(at, at + length)
  if (crc32(bytes.subarray(CHECKED_FROM)) !== bytes.readUInt32BE(MARKER_BYTES)) return undefined
  const transactions: Buffer[][] = []
  for (let from = HEAD_BYTES; from < length; ) {
    const record = from + RECORD_HEAD_BYTES
    const end = record + bytes.readUInt32BE(from)
    if (bytes[from + 4] === 0) transactions.push([])
    transactions.at(-1)?.push(bytes.subarray(record, end))
    from = end
  }
  return { first: bytes.readBigUInt64BE(FIRST_REVISION_AT), transactions, at, end: at + roundUp(length, SECTOR_BYTES) }
}

/** The intact batches, in file order. */
export function findBatches(log: Buffer, marker: Buffer): Batch[] {
  const batches: Batch[] = []
  let precedingEnd = 0
  for (let at = log.indexOf(marker); at >= 0; ) {
    const batch = decodeBatch(log, at)
    if (batch) batches.push({ ...batch, precedingEnd })
    if (batch) precedingEnd = batch.end
    at = log.indexOf(marker, batch?.end ?? at + 1)
  }
  return batches
}

export interface Replay {
  /** In order, from the revision after `after` on. */
  readonly transactions: readonly Records[]
  /** The offset of corruption that precedes newer intact batches. */
  readonly damagedAt: number | undefined
}

/** Reads the transactions after revision `after`, up to the first gap. */
export function readLog(log: Buffer, marker: Buffer, after: Revision): Replay {
  const newer = findBatches(log, marker).filter((batch) => batch.first + BigInt(batch.transactions.length) > after + 1n)
  newer.sort((one, other) => Number(one.first - other.first))
  const transactions: Records[] = []
  let lastEnd: number | undefined
  for (const { first, at, end, precedingEnd, transactions: next } of newer) {
    // The oldest batch may be partly checkpointed.
    const known = Number(after + BigInt(transactions.length) + 1n - first)
    if (known < 0) return { transactions, damagedAt: precedingEnd < at ? precedingEnd : (lastEnd ?? at) }
    for (const each of next.slice(known)) transactions.push(each)
    lastEnd = end
  }
  return { transactions, damagedAt: undefined }
}
