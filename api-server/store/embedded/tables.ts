/**
 * The lmdb layout has four tables:
 *
 *     keys    key → pointer: the revision and place of its newest record, and the revision that created it
 *     log     revision u64, place u8 → record: one change, with its value and a pointer to the one it replaced
 *     meta    name → number: format, revision (newest), compacted (oldest that can be read); cluster and log: the
 *             store's name, and the marker of its log; checksum: see checksum.ts
 *     clock   revision u64 → milliseconds since 1970: about when that revision was current, for compaction by age
 *
 * A value is written once, at the end of the log, where lmdb packs pages densely; the table of keys stays small. A record
 * is both the key's value and its history, so historical watches and current reads use the same bytes.
 */
import { mkdirSync } from 'node:fs'
import { open as openFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Database, open, type RootDatabase } from 'lmdb'
import type { KeyValue, Revision } from '../store.ts'
import type { Change, Version } from '../transaction.ts'

/** The location of a key's version in the `log` table. */
export interface Pointer extends Version {
  /** Index among the changes of its transaction. */
  readonly changeIndex: number
}

/** A row of the `log` table. */
export interface LogRecord {
  readonly type: 'put' | 'delete'
  readonly key: string
  readonly value: Uint8Array
  readonly created: Revision
  readonly before: Pointer | undefined
}

export interface Tables {
  readonly directory: string
  readonly root: RootDatabase<Buffer, Uint8Array>
  readonly keys: Database<Buffer, string>
  readonly log: Database<Buffer, Uint8Array>
  readonly meta: Database<Buffer, string>
  readonly clock: Database<Buffer, Uint8Array>
  /**
   * Closes and reopens the files, because lmdb fails all reads and writes once a sync of its meta page has failed.
   * Rejects if they cannot be opened.
   */
  reopen(): Promise<void>
  /**
   * Truncates the pages after the last committed one and syncs the rest. Must not run during a write. Required after a
   * failed sync, even by an earlier process: if ext4 could not write a new block, it never marks that block as written.
   * Later syncs succeed, but the page reads as zeros once it leaves the cache. Freed and reallocated blocks are safe.
   */
  truncateUncommitted(): Promise<void>
}

type Opened = Omit<Tables, 'directory' | 'reopen' | 'truncateUncommitted'>

/** The result of lmdb's `getStats`, which is untyped. */
interface Stats {
  readonly lastPageNumber: number
  readonly root: { readonly pageSize: number }
}

/** Address space, not memory; lmdb enlarges it when it is full. */
const DEFAULT_MAP_BYTES = 4 * 1024 ** 3

/**
 * By default lmdb starts a batch after 1,000 puts, and every further put must wake its thread, which is several times
 * slower. This option is missing from lmdb's typings.
 */
const WHOLE_BATCHES = { batchStartThreshold: Number.MAX_SAFE_INTEGER }

const PUT = 1
const DELETE = 2
const POINTER_BYTES = 17
const ADDRESS_BYTES = 9
const RECORD_HEAD_BYTES = 1 + 8 + POINTER_BYTES + 2

/** Writes keys straight into lmdb's buffer, as plain UTF-8, which is what ranges compare. */
const utf8Keys = {
  writeKey: (key: string, target: Buffer, at: number) => at + target.write(key, at, 'utf8'),
  readKey: (source: Buffer, start: number, end: number) => source.toString('utf8', start, end),
}

/** Creates missing files unless `readOnly` is set. */
export function openTables(directory: string, mapSizeBytes = DEFAULT_MAP_BYTES, { readOnly = false } = {}): Tables {
  if (!readOnly) mkdirSync(directory, { recursive: true, mode: 0o700 })
  let opened = openFiles(directory, mapSizeBytes, readOnly)
  return {
    directory,
    get root() {
      return opened.root
    },
    get keys() {
      return opened.keys
    },
    get log() {
      return opened.log
    },
    get meta() {
      return opened.meta
    },
    get clock() {
      return opened.clock
    },
    async reopen() {
      await opened.root.close()
      opened = openFiles(directory, mapSizeBytes, readOnly)
    },
    truncateUncommitted: () => truncateUncommitted(join(directory, 'data.mdb'), opened.root),
  }
}

async function truncateUncommitted(path: string, root: RootDatabase<Buffer, Uint8Array>): Promise<void> {
  const { lastPageNumber, root: tree } = root.getStats() as Stats
  const committedBytes = (lastPageNumber + 1) * tree.pageSize
  const file = await openFile(path, 'r+')
  try {
    if ((await file.stat()).size > committedBytes) await file.truncate(committedBytes)
    await file.datasync()
  } finally {
    await file.close()
  }
}

/**
 * With `overlappingSync: false`, a commit is visible and acknowledged only after its sync, so a failed sync preserves
 * the previous state.
 */
function openFiles(directory: string, mapSize: number, readOnly: boolean): Opened {
  const root = open<Buffer, Uint8Array>(directory, {
    encoding: 'binary',
    keyEncoding: 'binary',
    mapSize,
    readOnly,
    overlappingSync: false,
    eventTurnBatching: false,
    noSubdir: false,
    maxDbs: 8,
    ...WHOLE_BATCHES,
  })
  const byText = { encoding: 'binary', keyEncoder: utf8Keys } as const
  const byBytes = { encoding: 'binary', keyEncoding: 'binary' } as const
  return {
    root,
    keys: root.openDB('keys', byText),
    log: root.openDB('log', byBytes),
    meta: root.openDB('meta', byText),
    clock: root.openDB('clock', byBytes),
  }
}

export function encodeNumber(value: bigint): Buffer {
  const bytes = Buffer.allocUnsafe(8)
  bytes.writeBigUInt64BE(value)
  return bytes
}

export function addressOf(modified: Revision, place: number): Buffer {
  return writeAddress(Buffer.allocUnsafe(ADDRESS_BYTES), modified, place)
}

export function writeAddress(bytes: Buffer, modified: Revision, place: number): Buffer {
  bytes.writeBigUInt64BE(modified)
  bytes[8] = place
  return bytes
}

/** The revision that an address, or a key of the clock, begins with. */
export function revisionOf(address: Uint8Array): Revision {
  return Buffer.from(address.buffer, address.byteOffset, 8).readBigUInt64BE(0)
}

function writePointer(bytes: Buffer, at: number, { modified, changeIndex, created }: Pointer): void {
  bytes.writeBigUInt64BE(modified, at)
  bytes[at + 8] = changeIndex
  bytes.writeBigUInt64BE(created, at + 9)
}

function readPointer(bytes: Buffer, at: number): Pointer {
  return {
    modified: bytes.readBigUInt64BE(at),
    changeIndex: bytes.readUInt8(at + 8),
    created: bytes.readBigUInt64BE(at + 9),
  }
}

export function encodePointer(pointer: Pointer): Buffer {
  const bytes = Buffer.allocUnsafe(POINTER_BYTES)
  writePointer(bytes, 0, pointer)
  return bytes
}

export function decodePointer(bytes: Buffer): Pointer {
  return readPointer(bytes, 0)
}

const NULL_POINTER: Pointer = { modified: 0n, changeIndex: 0, created: 0n }

export function encodeRecord({ type, key, value, created, before }: Change<Pointer>): Buffer {
  const keyBytes = Buffer.byteLength(key)
  const bytes = Buffer.allocUnsafe(RECORD_HEAD_BYTES + keyBytes + value.byteLength)
  bytes[0] = type === 'put' ? PUT : DELETE
  bytes.writeBigUInt64BE(created, 1)
  writePointer(bytes, 9, before ?? NULL_POINTER)
  bytes.writeUInt16BE(keyBytes, RECORD_HEAD_BYTES - 2)
  bytes.write(key, RECORD_HEAD_BYTES)
  bytes.set(value, RECORD_HEAD_BYTES + keyBytes)
  return bytes
}

function valueStart(bytes: Buffer): number {
  return RECORD_HEAD_BYTES + bytes.readUInt16BE(RECORD_HEAD_BYTES - 2)
}

/** Whether arbitrary bytes could be the start of a record, so that `decodeRecord` is safe. */
export function isRecordHead(bytes: Buffer): boolean {
  return bytes.length >= RECORD_HEAD_BYTES && (bytes[0] === PUT || bytes[0] === DELETE)
}

/** The value is a view of `bytes`. */
export function decodeRecord(bytes: Buffer): LogRecord {
  const value = valueStart(bytes)
  const before = readPointer(bytes, 9)
  return {
    type: bytes[0] === PUT ? 'put' : 'delete',
    key: bytes.toString('utf8', RECORD_HEAD_BYTES, value),
    value: bytes.subarray(value),
    created: bytes.readBigUInt64BE(1),
    before: before.modified === 0n ? undefined : before,
  }
}

/** The value is a view of `record`, not a copy. */
export function keyValueOf(key: string, { created, modified }: Pointer, record: Buffer): KeyValue {
  return { key, value: record.subarray(valueStart(record)), created, modified }
}
