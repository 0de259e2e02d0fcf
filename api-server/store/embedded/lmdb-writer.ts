/** Serializes atomic, synced commits to lmdb. After a failure, repairs the files before the next commit. */

import { limiter } from '../../../lib/async/limiter.ts'
import { UnavailableError } from '../store.ts'
import type { LmdbReader } from './reader.ts'
import type { Tables } from './tables.ts'
import { toWriteError } from './write-error.ts'

/** Adds to the open lmdb transaction. Must not throw, or a partial transaction would be committed. */
export type Put = () => void

/** lmdb's commit errors carry their cause as a promise, which must be awaited to avoid an unhandled rejection. */
async function causeOf(error: unknown): Promise<Error> {
  const cause: unknown = error instanceof Error && 'commitError' in error ? error.commitError : error
  try {
    await cause
  } catch (rejected) {
    if (rejected instanceof Error) return rejected
  }
  return error instanceof Error ? error : new Error(String(error))
}

export class LmdbWriter {
  readonly #tables: Tables
  readonly #reader: LmdbReader
  readonly #serialize = limiter(1)
  #isClosed = false
  /** True after a failed commit, and before the first commit, because the previous process may have crashed. */
  isUncertain = true

  constructor(tables: Tables, reader: LmdbReader) {
    this.#tables = tables
    this.#reader = reader
  }

  /** Runs a read-then-write `step` with exclusive write access. */
  runExclusive<T>(step: () => Promise<T>): Promise<T> {
    if (this.#isClosed) return Promise.reject(new UnavailableError('the store is closed'))
    return this.#serialize(step)
  }

  /** Commits `puts`. Throws `UnavailableError` if the commit failed or its outcome is unknown; retrying is safe. */
  async write(puts: readonly Put[]): Promise<void> {
    if (this.isUncertain) await this.repair()
    try {
      await this.#tables.root.batch(() => {
        for (const put of puts) put()
      })
      this.#reader.refresh()
    } catch (error) {
      this.isUncertain = true
      const cause = await causeOf(error)
      await this.#recoverReads()
      throw await toWriteError(cause, this.#tables.directory)
    }
  }

  /** Repairs the files after a failure. */
  async repair(): Promise<void> {
    if (!(await this.#recoverReads()))
      throw new UnavailableError('the files of the store cannot be opened after its disk failed')
    try {
      await this.#tables.truncateUncommitted()
    } catch (error) {
      throw await toWriteError(await causeOf(error), this.#tables.directory)
    }
    this.isUncertain = false
  }

  /** Rejects further steps, and resolves when the last one is done. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#serialize(async () => {}) // waits for the queued steps
  }

  /** Whether lmdb is usable after a failed commit. Reopens the files if needed. */
  async #recoverReads(): Promise<boolean> {
    try {
      return this.#reader.isReadable() || (await this.#reader.reopen())
    } catch {
      return false // The next write tries again.
    }
  }
}
