/**
 * Flushes pending changes to lmdb in a few large commits and frees their WAL space. Writes wait for a checkpoint only
 * when the WAL is full.
 */
import type { Logger } from 'pino'
import { hashRow, putRevisions, readRevisions } from './checksum.ts'
import type { LmdbWriter } from './lmdb-writer.ts'
import type { Pending, PendingChange } from './pending.ts'
import { addressOf, encodePointer, type Tables } from './tables.ts'
import type { WriteAheadLog } from './write-ahead-log.ts'

export interface CheckpointDeps {
  readonly tables: Tables
  readonly lmdb: LmdbWriter
  readonly pending: Pending
  readonly wal: WriteAheadLog
  readonly log: Pick<Logger, 'warn'> | undefined
}

/**
 * Checkpoint triggers. Commits should be rare, because they slow concurrent WAL writes, but small, because submitting
 * 1,000 changes blocks the event loop for over a millisecond.
 */
const THRESHOLD_BYTES = 4 * 1024 * 1024
const THRESHOLD_CHANGES = 1_000
const MAX_DELAY_MS = 5_000
/** Per commit: the threshold, plus room for changes that arrived since. */
const MAX_CHANGES = 2 * THRESHOLD_CHANGES

export class Checkpoint {
  readonly #deps: CheckpointDeps
  #running: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(deps: CheckpointDeps) {
    this.#deps = deps
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Call after adding pending changes. */
  schedule(): void {
    if (this.#running !== undefined) return
    const { bytes, changes } = this.#deps.pending
    if (bytes >= THRESHOLD_BYTES || changes >= THRESHOLD_CHANGES) void this.runIfPossible()
    else this.#timer ??= setTimeout(() => void this.runIfPossible(), MAX_DELAY_MS).unref()
  }

  /** Flushes the changes pending now. Throws `UnavailableError` if lmdb cannot write. */
  run(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#running ??= this.#deps.lmdb
      .runExclusive(() => this.#flush())
      .finally(() => {
        this.#running = undefined
        if (this.#deps.pending.first !== undefined && !this.#deps.lmdb.isUncertain) this.schedule()
      })
    return this.#running
  }

  /**
   * Flushes the rest after writes have stopped. Returns false if lmdb cannot write; the changes then stay in the WAL.
   */
  async close(): Promise<boolean> {
    try {
      while (this.#deps.pending.first !== undefined) await this.run()
      return true
    } catch (err) {
      this.#deps.log?.warn({ err }, 'final checkpoint failed; the next start replays the log')
      return false
    } finally {
      clearTimeout(this.#timer)
    }
  }

  /** Only logs a failure. The next write retries the checkpoint and fails with the same error. */
  async runIfPossible(): Promise<void> {
    await this.run().catch((err: unknown) => this.#deps.log?.warn({ err }, 'store checkpoint failed'))
  }

  async #flush(): Promise<void> {
    const { tables, lmdb, pending, wal } = this.#deps
    const { walExtent, length } = pending
    for (let left = length; left > 0; ) {
      const transactions = pending.oldest(MAX_CHANGES).slice(0, left)
      await lmdb.write([() => putChanges(tables, transactions)])
      pending.drop(transactions.length)
      left -= transactions.length
    }
    if (lmdb.isUncertain) await lmdb.repair()
    await wal.release(walExtent)
  }
}

/** Writes the changes, their newest revision and the checksum to the lmdb tables. All reads precede the first put. */
export function putChanges(tables: Tables, transactions: readonly (readonly PendingChange[])[]): void {
  const { keys, log } = tables
  // A commit that reported a failure may have been applied. Its rows are written again, but counted once.
  const stored = readRevisions(tables).revision
  const changes = transactions.flat()
  const revision = changes.at(-1)?.pointer.modified
  if (revision === undefined) return
  const records: (readonly [address: Buffer, record: Buffer])[] = []
  const pointers = new Map<string, Buffer | undefined>()
  let sumChange = 0
  for (const { type, key, pointer, record } of changes) {
    const address = addressOf(pointer.modified, pointer.changeIndex)
    if (pointer.modified > stored) sumChange += hashRow(address, record)
    records.push([address, record])
    pointers.set(key, type === 'put' ? encodePointer(pointer) : undefined)
  }
  for (const [key, pointer] of pointers) sumChange += hashRow(key, pointer) - hashRow(key, keys.getBinaryFast(key))
  putRevisions(tables, { revision }, sumChange)
  for (const [address, record] of records) void log.put(address, record)
  for (const [key, pointer] of pointers) {
    if (pointer === undefined) void keys.remove(key)
    else void keys.put(key, pointer)
  }
}
