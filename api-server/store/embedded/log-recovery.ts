/**
 * Recovers what the previous process left in the log: nothing after a clean stop, the newest writes after a crash.
 *
 * - Damage before an intact batch is refused. To continue without the later writes, the operator moves the log aside.
 * - A broken last batch is dropped with a warning, and a copy of the log is kept.
 *
 * Whenever writes are dropped, the revision jumps by `RESTORE_GAP` and the history is compacted: clients may have seen
 * the lost revisions, so those are never reused and watchers have to list again.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Logger } from 'pino'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { RESTORE_GAP } from '../snapshot/file.ts'
import type { Revision } from '../store.ts'
import { putChanges } from './checkpoint.ts'
import { putRevisions } from './checksum.ts'
import { removePage } from './compaction.ts'
import { createLog } from './format.ts'
import type { LmdbWriter } from './lmdb-writer.ts'
import {
  FIRST_RECORD_AT,
  FIRST_REVISION_AT,
  findBatches,
  MARKER_BYTES,
  type Records,
  readLog,
  SECTOR_BYTES,
} from './log-batch.ts'
import type { Pending, PendingChange } from './pending.ts'
import type { LmdbReader } from './reader.ts'
import { decodeRecord, isRecordHead, type Tables } from './tables.ts'
import { logPath } from './write-ahead-log.ts'

interface ReplayDeps {
  readonly tables: Tables
  readonly reader: LmdbReader
  readonly pending: Pending
}

interface RecoveryDeps extends ReplayDeps {
  readonly lmdb: LmdbWriter
  readonly log: Pick<Logger, 'warn'> | undefined
}

/** Writes that could not be recovered. */
interface LostWrites {
  readonly message: string
  /** The damaged log, unless the operator has moved it aside already. */
  readonly content?: Buffer
}

/** Adds the log's intact transactions to `pending`, and writes nothing. Throws if the damage is not at the end. */
export async function replayLog(deps: ReplayDeps): Promise<LostWrites | undefined> {
  const { tables, reader, pending } = deps
  const path = logPath(tables.directory)
  const marker = tables.meta.get('log')
  if (marker === undefined) throw new Error(`the store in ${tables.directory} has no log marker: restore a backup`)
  const source = [path, `${path}.damaged`].find((each) => existsSync(each))
  const content = source === undefined ? Buffer.alloc(0) : await readFile(source)
  const { transactions, damagedAt } = readLog(content, Buffer.from(marker), reader.revision)
  const first = reader.revision + 1n
  pending.add(transactions.map((records, i) => changesOf(records, first + BigInt(i))))
  reader.revision += BigInt(transactions.length)
  if (source !== path) return { message: `the store's log ${path} was missing: the last writes may be lost` }
  if (damagedAt !== undefined) throw new Error(corruptLogMessage(path, damagedAt))
  const at = findBrokenBatch(content, {
    marker: Buffer.from(marker),
    revision: reader.revision + 1n,
    isNextRecord: (bytes) => isNextRecord(bytes, reader),
  })
  if (at === undefined) return undefined
  const message = `the store's log ${path} is damaged at byte ${at}: the last batch of writes may be lost. A power cut during an unacknowledged write causes this; otherwise check the disk`
  return { message, content }
}

/** Prepares the store for writing. Throws, with the next step, if the log is damaged before its end. */
export async function recoverLog(deps: RecoveryDeps): Promise<void> {
  const { tables, reader, log } = deps
  const loss = await replayLog(deps)
  if (loss === undefined) return
  const kept = reader.revision
  const copy = loss.content && `${logPath(tables.directory)}.damaged-after-${kept}`
  if (copy && loss.content) await writeDurable(copy, loss.content, 0o600)
  // Logged first: the report must not depend on the recovery finishing.
  log?.warn({ kept, revision: kept + RESTORE_GAP, copy }, loss.message)
  await skipLostRevisions(deps)
}

function corruptLogMessage(path: string, at: number): string {
  return `the store's log ${path} is damaged at byte ${at}, and later writes cannot be trusted: restore a backup with --force, or continue without the last writes: mv ${path} ${path}.damaged, and start again`
}

function changesOf(records: Records, modified: bigint): PendingChange[] {
  return records.map((record, changeIndex) => {
    const { type, key, created } = decodeRecord(record)
    return { type, key, pointer: { modified, changeIndex, created }, record }
  })
}

/** An old record never matches: the version that it replaced is no longer the current one. */
function isNextRecord(bytes: Buffer, reader: LmdbReader): boolean {
  if (!isRecordHead(bytes)) return false
  const { key, created, before } = decodeRecord(bytes)
  return before === undefined ? created === reader.revision + 1n : before.modified === reader.pointer(key)?.modified
}

/** The log is emptied last, so a crash at any step repeats the recovery. */
async function skipLostRevisions(deps: RecoveryDeps): Promise<void> {
  const { tables, reader, lmdb, pending } = deps
  await lmdb.write([() => putChanges(tables, pending.oldest(Number.POSITIVE_INFINITY))])
  pending.drop(pending.length)
  const kept = reader.revision
  while (!(await removePage(deps, kept)));
  const raised = kept + RESTORE_GAP
  await lmdb.write([() => putRevisions(tables, { revision: raised, compacted: raised }, 0)])
  reader.revision = raised
  reader.compacted = reader.revision
  await lmdb.write([await createLog(tables)])
}

interface Expected {
  readonly marker: Buffer
  /** The revision after the last intact transaction. */
  readonly revision: Revision
  /** Whether these bytes begin a record that continues from the recovered state. */
  isNextRecord(bytes: Buffer): boolean
}

/**
 * The offset of the first suspect sector, or undefined.
 *
 * Finds a corrupt batch that no intact batch follows. A write interrupted by a power failure is indistinguishable from
 * an acknowledged write that the disk damaged later, so both are reported.
 *
 * The log is a ring, so the gaps between intact batches contain the remains of older ones whose headers were
 * overwritten. Those are arbitrary bytes, so a sector is suspect only if normal operation cannot produce its content.
 */
function findBrokenBatch(log: Buffer, expected: Expected): number | undefined {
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
