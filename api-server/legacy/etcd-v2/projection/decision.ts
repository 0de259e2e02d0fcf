/** Inputs and results of a write decision on a projected key. */
import type { Identity } from '../../../../crds/access/identity.ts'
import { StatusError } from '../../../registry/errors.ts'
import type { PreparedWrite } from '../../../registry/prepared-write.ts'
import type { Compare, Operation } from '../../../store/store.ts'
import { bytesOfText } from '../bytes.ts'
import { type Failure, failure } from '../failure.ts'
import type { AppliedWrite, Expiry, Write } from '../operations.ts'
import { isBelow } from '../tree.ts'

/** An internal task that syncs a key with its object. */
interface SyncOperation {
  readonly do: 'align'
  readonly key: string
}

export type Task = Write | Expiry | SyncOperation

/** `nothing` means that no change was needed. `later` defers the task to another batch. */
export type Verdict = AppliedWrite | Failure | 'nothing' | 'later'

export interface DecisionContext {
  readonly batch: ObjectBatch
  readonly nowMs: number
  /** Undefined for the server's own writes. */
  readonly identity: Identity | undefined
}

/** Reports registry errors to legacy clients as invalid values. */
export function catchStatusError(write: () => PreparedWrite | Failure): PreparedWrite | Failure {
  try {
    return write()
  } catch (error) {
    if (error instanceof StatusError) return failure(209, error.message)
    throw error
  }
}

export function encodeFailure({ code, cause }: Failure): Failure {
  return failure(code, bytesOfText(cause))
}

export function textOf(bytes: string): string {
  return Buffer.from(bytes, 'latin1').toString('utf8')
}

export const WRITE_DEFAULTS = { dir: false, recursive: false, value: '', refresh: false, prevValue: '', prevIndex: 0n }

/** Leaves room in the transaction for the log, the index and the operations of one more write. */
export const MAX_KEYS = 100

/** The part of that room which object history may use. */
const MAX_HISTORY_OPERATIONS = 8

/** The object writes of one batch, which are committed in the same transaction as its keys. */
export class ObjectBatch {
  readonly #compare = new Map<string, Compare>()
  readonly #operations: Operation[] = []
  readonly #keys = new Set<string>()
  #historyOperations = 0

  get compare(): readonly Compare[] {
    return [...this.#compare.values()]
  }

  get operations(): readonly Operation[] {
    return this.#operations
  }

  /**
   * Returns false if the keys must wait for the next batch. Each key is decided once per batch, from its stored object.
   */
  reserve(keys: readonly string[]): boolean {
    if (keys.some((key) => this.#keys.has(key)) || this.#keys.size + keys.length > MAX_KEYS) return false
    for (const key of keys) this.#keys.add(key)
    return true
  }

  /** Whether a key below the directory was taken. */
  hasReservedKeyBelow(directory: string): boolean {
    for (const key of this.#keys) if (isBelow(key, directory)) return true
    return false
  }

  /** Returns false if another write in this batch changes the same object, so this one must wait. */
  add({ compare, operations, history }: PreparedWrite): boolean {
    const isTaken = operations.some(({ key }) => this.#operations.some((other) => other.key === key))
    if (isTaken) return false
    for (const one of compare) this.#compare.set(one.key, one)
    this.#operations.push(...operations)
    if (history && this.#historyOperations + history.operations.length <= MAX_HISTORY_OPERATIONS) {
      this.#historyOperations += history.operations.length
      this.add(history)
    }
    return true
  }
}
