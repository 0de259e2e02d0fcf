/**
 * Merges the writes of one event loop iteration into fewer transactions, because most of the cost of an etcd write is
 * per request. A batch never waits for another one.
 *
 * The writes of a batch share a revision. A client resumes a watch after the revision of its last event, and would miss
 * a second event with that revision. Writes to the same resource are therefore never merged.
 */
import { isSecret } from '../store/encryption/keys.ts'
import {
  InvalidTransactionError,
  MAX_OPERATIONS,
  StoreFullError,
  type Transaction,
  type TransactionResult,
  type Writes,
} from '../store/store.ts'

/** Far below etcd's default request limit of 1.5 MiB, so that a lease renewal is never part of a large request. */
const MAX_BATCH_BYTES = 128 * 1024

interface PendingWrite {
  readonly transaction: Transaction
  readonly resolve: (result: TransactionResult) => void
  readonly reject: (error: unknown) => void
}

interface Batch {
  readonly writes: PendingWrite[]
  /** Compares and operations together. */
  keys: number
  bytes: number
}

export class WriteBatcher {
  readonly #store: Writes
  #batches: Batch[] = []
  /** By collection prefix, the index after the last batch that compares or changes one of its keys. */
  readonly #firstFreeBatch = new Map<string, number>()

  constructor(store: Writes) {
    this.#store = store
  }

  /** Has the outcomes of `Store.txn`. A write that conflicts or is rejected does not fail the others. */
  txn(transaction: Transaction): Promise<TransactionResult> {
    const keys = [...transaction.compare, ...transaction.operations].map(({ key }) => key)
    // A Secret may have to wait for a new encryption key.
    if (keys.some(isSecret)) return this.#store.txn(transaction)
    if (this.#batches.length === 0) setImmediate(() => this.#flush())
    const batch = this.#reserve(keys, valueBytes(transaction))
    return new Promise((resolve, reject) => batch.writes.push({ transaction, resolve, reject }))
  }

  /** Finds or adds a batch that has room and uses none of the keys' collections. */
  #reserve(keys: readonly string[], bytes: number): Batch {
    const collections = keys.map(collectionPrefix)
    const isFull = (batch: Batch | undefined): boolean =>
      batch !== undefined && (batch.keys + keys.length > MAX_OPERATIONS || batch.bytes + bytes > MAX_BATCH_BYTES)
    let index = Math.max(0, ...collections.map((collection) => this.#firstFreeBatch.get(collection) ?? 0))
    while (isFull(this.#batches[index])) index++
    for (const collection of collections) this.#firstFreeBatch.set(collection, index + 1)
    const batch = this.#batches[index] ?? { writes: [], keys: 0, bytes: 0 }
    this.#batches[index] = batch
    batch.keys += keys.length
    batch.bytes += bytes
    return batch
  }

  #flush(): void {
    const batches = this.#batches
    this.#batches = []
    this.#firstFreeBatch.clear()
    for (const { writes } of batches) {
      if (writes.length === 1) this.#commitSeparately(writes)
      else void this.#commitTogether(writes)
    }
  }

  async #commitTogether(writes: readonly PendingWrite[]): Promise<void> {
    const compare = writes.flatMap(({ transaction }) => transaction.compare)
    const operations = writes.flatMap(({ transaction }) => transaction.operations)
    try {
      const result = await this.#store.txn({ compare, operations })
      if (result.ok) for (const { resolve } of writes) resolve(result)
      else this.#commitSeparately(writes)
    } catch (error) {
      // Nothing was written in these two cases, and a smaller write or a delete may succeed.
      if (error instanceof StoreFullError || error instanceof InvalidTransactionError) this.#commitSeparately(writes)
      else for (const { reject } of writes) reject(error)
    }
  }

  #commitSeparately(writes: readonly PendingWrite[]): void {
    for (const { transaction, resolve, reject } of writes) this.#store.txn(transaction).then(resolve, reject)
  }
}

/** The first three segments: `/r/core/pods` for an object, and `/claims/core/services` for its allocations. */
function collectionPrefix(key: string): string {
  return key.split('/', 4).join('/')
}

function valueBytes({ operations }: Transaction): number {
  return operations.reduce((sum, operation) => sum + (operation.do === 'put' ? operation.value.length : 0), 0)
}
