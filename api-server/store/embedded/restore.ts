/**
 * Restores a backup into an embedded store. The backup is verified first; then the files are built in a staging
 * directory and renamed into place. The store cannot be opened meanwhile, and an interrupted restore can be rerun.
 *
 * Keys keep their relative order but get revisions above `restoreRevisionFloor`. Older revisions count as compacted, so clients
 * that hold one relist.
 */
import { existsSync, mkdirSync, renameSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import {
  type RestoreOptions,
  readSnapshot,
  restoreRevisionFloor,
  type SnapshotSummary,
  type VerifiedSnapshot,
  verifySnapshot,
} from '../snapshot/file.ts'
import type { KeyValue, Revision } from '../store.ts'
import { computeChecksum } from './checksum.ts'
import { restoringDirectory, storeDirectory } from './directories.ts'
import { initialMetadata } from './format.ts'
import { acquireLock } from './owner-lock.ts'
import { Pending } from './pending.ts'
import { LmdbReader } from './reader.ts'
import { addressOf, encodeNumber, encodePointer, encodeRecord, openTables, type Tables } from './tables.ts'
import { LOG_REVISIONS } from './write-ahead-log.ts'

const BATCH_KEYS = 1_000

/** Writes keys into empty tables, adding `revisionOffset` to their revisions. Keys of one revision get distinct indexes. */
function createKeyWriter({ root, keys, log }: Tables, revisionOffset: Revision, onBatch: (keys: number) => void) {
  const places = new Map<Revision, number>()
  let puts: (() => void)[] = []

  function add(item: KeyValue): void {
    const { key, value } = item
    const [created, modified] = [item.created + revisionOffset, item.modified + revisionOffset]
    const changeIndex = places.get(modified) ?? 0
    places.set(modified, changeIndex + 1)
    const record = encodeRecord({ type: 'put', key, value, created, before: undefined })
    const pointer = encodePointer({ created, modified, changeIndex })
    const address = addressOf(modified, changeIndex)
    puts.push(() => {
      void log.put(address, record)
      void keys.put(key, pointer)
    })
  }
  async function flush(): Promise<void> {
    const due = puts
    puts = []
    await root.batch(() => {
      for (const put of due) put()
    })
    onBatch(due.length)
  }
  return {
    async put(item: KeyValue): Promise<void> {
      add(item)
      if (puts.length >= BATCH_KEYS) await flush()
    },
    flush,
  }
}

interface Plan {
  readonly file: string
  readonly revisionOffset: Revision
  readonly revision: Revision
  readonly options: RestoreOptions
}

async function fill(tables: Tables, { file, revisionOffset, revision, options }: Plan, keys: number): Promise<void> {
  let written = 0
  const writer = createKeyWriter(tables, revisionOffset, (count) => {
    written += count
    options.onProgress?.({ written, keys })
  })
  await readSnapshot(file, { onItem: (item) => writer.put(options.transform?.(item) ?? item) }, options)
  await writer.flush()
  const newest = encodeNumber(revision)
  const puts = await initialMetadata(tables)
  await tables.root.batch(() => {
    for (const put of puts) put()
    void tables.meta.put('revision', newest)
    // A backup has no history: the oldest revision that can be read is its own.
    void tables.meta.put('compacted', newest)
  })
  tables.root.resetReadTxn()
  await tables.meta.put('checksum', await computeChecksum(tables))
}

/**
 * Restores `file` into `dataDir` and resolves with the new store's first revision. Throws `SnapshotError` for a corrupt
 * file or a wrong secret. Also throws if a store exists (without `force`) or is in use. Nothing changes on these
 * errors.
 */
export async function restoreSnapshot(
  file: string,
  dataDir: string,
  options: RestoreOptions = {},
): Promise<SnapshotSummary> {
  const verified = options.verified ?? (await verifySnapshot(file, options))
  mkdirSync(dataDir, { recursive: true, mode: 0o700 })
  const release = acquireLock(join(dataDir, 'restore.owner'))
  try {
    return await withStoreLock(dataDir, options, async (earlier) => {
      const plan = planOf(file, verified, earlier ?? 0n, options)
      await replace(dataDir, plan, verified, earlier !== undefined)
      return { revision: plan.revision, keys: verified.keys }
    })
  } finally {
    release()
  }
}

/** Runs `work` with the newest revision of the store being replaced, or undefined if there is none. */
async function withStoreLock<T>(
  dataDir: string,
  { force = false }: RestoreOptions,
  work: (earlier: Revision | undefined) => Promise<T>,
): Promise<T> {
  const directory = storeDirectory(dataDir)
  if (!existsSync(directory)) return work(undefined)
  if (!force)
    throw new Error(`${dataDir} already holds a store: restore into another --data-dir, or use --force to replace it`)
  const release = acquireLock(join(directory, 'owner'))
  try {
    // A damaged store is replaced too. The floor of the new revisions then suffices, as on a new host.
    const newest = await readNewestRevision(directory).catch(() => 0n)
    // On success the lock file is removed with the old store.
    return await work(newest + LOG_REVISIONS)
  } catch (error) {
    release()
    throw error
  }
}

/** The newest revision in lmdb. */
async function readNewestRevision(directory: string): Promise<Revision> {
  const tables = openTables(directory)
  try {
    return new LmdbReader(tables, new Pending()).revision
  } finally {
    await tables.root.close()
  }
}

function planOf(file: string, verified: VerifiedSnapshot, earlier: Revision, options: RestoreOptions): Plan {
  const floor = restoreRevisionFloor(verified, options.nowMs ?? Date.now())
  const revisionOffset = (floor > earlier ? floor : earlier) + 1n - verified.oldest
  return { file, revisionOffset, revision: verified.revision + revisionOffset, options }
}

async function replace(
  dataDir: string,
  plan: Plan,
  { keys, storedFiles }: VerifiedSnapshot,
  isReplacing: boolean,
): Promise<void> {
  const directory = storeDirectory(dataDir)
  const stagingDirectory = restoringDirectory(dataDir)
  const replaced = `${directory}.replaced`
  await rm(stagingDirectory, { recursive: true, force: true })
  await rm(replaced, { recursive: true, force: true })
  try {
    await build(stagingDirectory, plan, keys)
    await plan.options.onFiles?.(storedFiles)
    if (isReplacing) renameSync(directory, replaced)
    else if (existsSync(directory)) throw new Error(`another process created a store in ${dataDir} during the restore`)
  } catch (error) {
    await rm(stagingDirectory, { recursive: true, force: true })
    throw error
  }
  renameSync(stagingDirectory, directory)
  await syncDirectory(dataDir)
  await rm(replaced, { recursive: true, force: true })
}

async function build(directory: string, plan: Plan, keys: number): Promise<void> {
  const tables = openTables(directory)
  try {
    await fill(tables, plan, keys)
  } finally {
    await tables.root.close()
  }
  if ((await readNewestRevision(directory)) !== plan.revision)
    throw new Error(`${directory} failed verification after the restore: check the disk`)
  await syncDirectory(directory)
}
