/** The API server's store, which outlives its process, and its backups. */
import { Safeguards } from '../../../api-server/backups/offline/safeguards.ts'
import { openMemoryStore } from '../../../api-server/store/memory.ts'
import { type KeyValue, type Operation, prefixRange, type Store } from '../../../api-server/store/store.ts'
import { LOCK_NAME } from '../../../lib/domain/compose/names.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { listKeyViolations } from '../../support/objects/declared-keys.ts'
import { elapse } from '../runtime/kernel.ts'

export interface StoreContent {
  readonly revision: bigint
  readonly items: readonly KeyValue[]
}

export interface StorageObserver {
  onWrite(description: string): void
  onKeyViolation(message: string): void
}

/** As in a real restore, the new revisions are above all that the fleet has seen. */
const RESTORE_GAP = 1_000_000_000n
const ROUTINE_KEY = /\/(?:leases|events)\//

export class Storage {
  readonly #observer: StorageObserver
  #store = openMemoryStore()

  constructor(observer: StorageObserver) {
    this.#observer = observer
  }

  read(): Promise<StoreContent> {
    return this.#store.list(prefixRange(''))
  }

  /** Each process gets its own copy, so that no write wakes the watches of a dead one. */
  async open(): Promise<Store> {
    const store = openMemoryStore({ content: await this.read() })
    const commit = store.txn.bind(store)
    store.txn = async (transaction, options) => {
      await elapse(1)
      const result = await commit(transaction, options)
      for (const message of transaction.operations.flatMap(checkKeys)) this.#observer.onKeyViolation(message)
      const operations = transaction.operations.filter((operation) => !isRoutine(operation))
      if (result.ok && operations.length > 0) this.#observer.onWrite(operations.map(describeOperation).join(', '))
      return result
    }
    this.#store = store
    return store
  }

  /** The server must be stopped. Returns how long `flotilla restore` then waits, in milliseconds. */
  restore(backup: StoreContent): number {
    const safeguards = new Safeguards({ revision: backup.revision, storedFiles: [] }, undefined, new Date())
    const items = backup.items.map((item) => safeguards.apply(item))
    this.#store = openMemoryStore({ content: { revision: this.#store.revision + RESTORE_GAP, items } })
    return safeguards.minimumOutageMs
  }
}

/** Heartbeats, renewals and Events are neither traced nor followed by a crash. */
function isRoutine(operation: Operation): boolean {
  if (!operation.key.endsWith(`/${LOCK_NAME}`)) return ROUTINE_KEY.test(operation.key)
  return 'value' in operation && Buffer.from(operation.value).includes('"renewTime"')
}

function checkKeys(operation: Operation): string[] {
  const object = 'value' in operation ? tryParseObject(Buffer.from(operation.value).toString()) : undefined
  return typeof object?.kind === 'string' ? listKeyViolations({ ...object, kind: object.kind }) : []
}

function describeOperation(operation: Operation): string {
  if (!('value' in operation)) return `delete ${operation.key}`
  const object = tryParseObject(Buffer.from(operation.value).toString())
  const { phase, role, state, reason, machineName, message } = (object?.status ?? {}) as Record<string, unknown>
  return `put ${operation.key} ${JSON.stringify({ phase, role, state, reason, machineName, message })}`
}
