/**
 * The single-server store: a write-ahead log (WAL) in front of lmdb.
 *
 *     txn ──► group commit ──► writer ──► log (synced) ──► pending ──► hub ──► watchers
 *                                                             └── checkpoint ──► lmdb (synced)
 *     get, list ──► reader ──► pending, lmdb's map        watch from the past ──► reader, then hub
 *
 * One process owns the files. On a full or failing disk, writes throw `UnavailableError` and reads continue.
 */
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import { watchFromHistory } from '../follow.ts'
import { historyPolicy } from '../history-policy.ts'
import { writeSnapshot } from '../snapshot/file.ts'
import { type Reads, type SnapshotSource, type Store, UnavailableError } from '../store.ts'
import { checkTransaction } from '../transaction.ts'
import { type Bounds, createWatchHub, DEFAULT_BOUNDS, type WatchHub } from '../watch-hub.ts'
import { Checkpoint } from './checkpoint.ts'
import { DamagedStoreError, ensureChecksum, verifyChecksum } from './checksum.ts'
import { Compaction } from './compaction.ts'
import { migratedStoreDirectory, restoringDirectory, storeDirectory } from './directories.ts'
import { checkReadable, migrateFormat } from './format.ts'
import { createGroupCommit, type GroupCommit } from './group-commit.ts'
import { LmdbWriter } from './lmdb-writer.ts'
import { openLogFile } from './log-file.ts'
import { recoverLog, replayLog } from './log-recovery.ts'
import { acquireLock, rejectIfLocked } from './owner-lock.ts'
import { Pending } from './pending.ts'
import { LmdbReader } from './reader.ts'
import { openTables, type Tables } from './tables.ts'
import { logPath, WriteAheadLog } from './write-ahead-log.ts'
import { Writer } from './writer.ts'

export interface EmbeddedOptions {
  /** The files are in the subdirectory `store`. */
  readonly dataDir: string
  /** Initial size of the memory map, which grows automatically. Address space, not memory. */
  readonly mapSizeBytes?: number
  /** Transactions of history that are kept although they are older than `historyMaxAgeMs`. */
  readonly historyMaxChanges?: number
  /** History younger than this is kept, up to ten times `historyMaxChanges`; at most an hour. */
  readonly historyMaxAgeMs?: number
  readonly watchBounds?: Bounds
  readonly log?: Pick<Logger, 'info' | 'warn'>
  /** Called when a backup finds that the open store is damaged. */
  readonly onDamage?: (error: Error) => void
  /** Milliseconds since 1970. */
  readonly now?: () => number
}

export interface EmbeddedStore extends Store {
  /** Runs the periodic compaction now. */
  compactByPolicy(): Promise<void>
}

interface Parts {
  readonly tables: Tables
  readonly reader: LmdbReader
  readonly hub: WatchHub
  readonly group: GroupCommit
  readonly checkpoint: Checkpoint
  readonly compaction: Compaction
  readonly lmdb: LmdbWriter
  readonly wal: WriteAheadLog
  readonly release: () => void
}

/** A server started without its etcd would otherwise serve an empty cluster. */
function rejectMigratedStore(dataDir: string): void {
  if (existsSync(storeDirectory(dataDir))) return
  const trace = [migratedStoreDirectory(dataDir), join(dataDir, 'etcd-member.json')].find((path) => existsSync(path))
  if (trace === undefined) return
  throw new Error(
    `the objects of ${dataDir} are in an etcd (found ${trace}): start the server with --store etcd (and --etcd-endpoints URL,… for an external etcd). To go back to one server without etcd: "flotilla backup FILE --data-dir ${dataDir}" (or --etcd-endpoints URL,…), then "flotilla restore FILE --data-dir ${dataDir}"`,
  )
}

/** Applies even if the old store still exists, because the operator meant to replace it. */
function rejectUnfinishedRestore(dataDir: string): void {
  const directory = restoringDirectory(dataDir)
  if (!existsSync(directory)) return
  const otherwise = existsSync(storeDirectory(dataDir)) ? 'keep the store as it was' : 'start with an empty store'
  throw new Error(
    `a restore into ${dataDir} is in progress or was interrupted: run it again, or remove ${directory} to ${otherwise}`,
  )
}

/**
 * Opens the store in `dataDir`, creating it if needed. Throws if another process has it open, or if a newer version
 * wrote its files.
 */
export async function openEmbeddedStore(options: EmbeddedOptions): Promise<EmbeddedStore> {
  const directory = storeDirectory(options.dataDir)
  rejectUnfinishedRestore(options.dataDir)
  rejectMigratedStore(options.dataDir)
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  const release = acquireLock(join(directory, 'owner'))
  try {
    const parts = await openParts(options, directory, release)
    await syncDirectory(directory)
    await syncDirectory(options.dataDir)
    return createStore(parts, options)
  } catch (error) {
    release()
    throw error
  }
}

/**
 * Opens the store of a stopped server without writing to its disk, which may be full or read-only. It takes no lock,
 * so it checks for an owner again once the snapshot is pinned. `warn` reports writes that the log has lost.
 */
export async function readEmbeddedStore(dataDir: string, warn: (message: string) => void): Promise<SnapshotSource> {
  const directory = storeDirectory(dataDir)
  const lock = join(directory, 'owner')
  rejectUnfinishedRestore(dataDir)
  rejectIfLocked(lock)
  if (!existsSync(join(directory, 'data.mdb')))
    throw new Error(`there is no store in ${directory}: data.mdb is missing`)
  const tables = openTables(directory, undefined, { readOnly: true })
  try {
    const pending = new Pending()
    const reader = new LmdbReader(tables, pending)
    checkReadable(reader)
    await verifyChecksum(tables)
    const loss = tables.meta.get('log') && (await replayLog({ tables, reader, pending }))
    if (loss) warn(loss.message)
    const readSnapshot = async () => {
      const content = reader.readAll()
      try {
        rejectIfLocked(lock)
      } catch (error) {
        content.release()
        throw error
      }
      return { ...content, store: nameOf(tables) }
    }
    return { ...createReads(reader), readAll: readSnapshot, [Symbol.asyncDispose]: () => tables.root.close() }
  } catch (error) {
    await tables.root.close()
    throw error
  }
}

const nameOf = (tables: Tables) => tables.meta.get('cluster')?.toString() ?? ''

function createReads(reader: LmdbReader): Reads {
  return {
    async get(key, { at, signal } = {}) {
      signal?.throwIfAborted()
      return at === undefined ? reader.get(key) : reader.getAt(key, at)
    },
    async list(range, { at, limit = Number.POSITIVE_INFINITY, signal } = {}) {
      signal?.throwIfAborted()
      return at === undefined ? reader.list(range, limit) : reader.listAt(range, at, limit)
    },
  }
}

async function openParts(options: EmbeddedOptions, directory: string, release: () => void): Promise<Parts> {
  const tables = openTables(directory, options.mapSizeBytes)
  try {
    const { log, now = Date.now } = options
    const pending = new Pending()
    const reader = new LmdbReader(tables, pending)
    const lmdb = new LmdbWriter(tables, reader)
    await migrateFormat({ tables, reader, writer: lmdb, log })
    await ensureChecksum(tables, lmdb, log)
    // Unmaps the pages that the checksum has read, which would count as the server's memory.
    await tables.reopen()
    await recoverLog({ tables, reader, lmdb, pending, log })
    const wal = new WriteAheadLog(await openLogFile(logPath(directory)), Buffer.from(tables.meta.get('log') ?? ''))
    const checkpoint = new Checkpoint({ tables, lmdb, pending, wal, log })
    if (pending.first !== undefined) await checkpoint.runIfPossible()
    const hub = createWatchHub(options.watchBounds ?? DEFAULT_BOUNDS)
    const writer = new Writer({ tables, reader, lmdb, pending, wal, checkpoint, hub })
    const group = createGroupCommit((batch, isSoleWriter) => writer.commit(batch, isSoleWriter))
    const compaction = new Compaction({ tables, reader, lmdb, checkpoint, policy: historyPolicy(options), log, now })
    return { tables, reader, hub, group, checkpoint, compaction, lmdb, wal, release }
  } catch (error) {
    await tables.root.close()
    throw error
  }
}

/** Finishes queued writes and empties the WAL. Changes that lmdb cannot store, as on a full disk, stay in the WAL. */
async function closeParts({ tables, hub, group, checkpoint, compaction, lmdb, wal, release }: Parts): Promise<void> {
  compaction.stop()
  await group.close()
  const isTakenOver = await checkpoint.close()
  await lmdb.close()
  hub.close(new UnavailableError('the store is closed'))
  await wal.close({ isTakenOver })
  await tables.root.close()
  release()
}

/** Pins the current state for a backup. Rejects if the store is damaged. */
async function readVerified(
  { tables, reader, lmdb }: Parts,
  { onDamage }: EmbeddedOptions,
): ReturnType<Store['readAll']> {
  const content = reader.readAll()
  try {
    await lmdb.runExclusive(() => verifyChecksum(tables))
    return { ...content, store: nameOf(tables) }
  } catch (error) {
    content.release()
    if (error instanceof DamagedStoreError) onDamage?.(error)
    throw error
  }
}

function createStore(parts: Parts, storeOptions: EmbeddedOptions): EmbeddedStore {
  const { reader, hub, group, compaction } = parts
  let closing: Promise<void> | undefined
  return {
    get revision() {
      return reader.revision
    },
    ...createReads(reader),
    async readRevision({ signal } = {}) {
      signal?.throwIfAborted()
      return reader.revision
    },
    async txn(transaction, { signal } = {}) {
      checkTransaction(transaction)
      return group.submit(transaction, signal)
    },
    watch: (range, options) => watchFromHistory(reader, hub, range, options),
    compact: (before, { signal } = {}) => compaction.compact(before, signal),
    async readAll({ signal } = {}) {
      signal?.throwIfAborted()
      return readVerified(parts, storeOptions)
    },
    snapshot: async (file, options) => writeSnapshot(file, await readVerified(parts, storeOptions), options),
    compactByPolicy: () => compaction.compactByPolicy(),
    [Symbol.asyncDispose]: () => {
      closing ??= closeParts(parts)
      return closing
    },
  }
}
