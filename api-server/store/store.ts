/**
 * The store interface: one revisioned key-value space for all state of the API server.
 *
 * Every backend implements this contract, which test/suites/store-suite.ts verifies:
 * - Revisions are one 64-bit counter for the whole store. A transaction that writes raises it by exactly one and all its
 *   operations carry that revision; a transaction that writes nothing raises nothing.
 * - A write's promise resolves only once the write is durable: after fsync (embedded), after raft commit (etcd).
 * - A failed compare is a result (`ok: false`), never an exception.
 * - Keys are `/`-separated UTF-8 of at most 1 KiB; ranges compare them bytewise.
 * - Value bytes belong to the store once handed over: backends and watchers share them instead of copying, so neither
 *   the writer nor a reader may change them.
 * - Watches deliver a transaction's events together, in revision order, without gaps or repeats, and only durable ones.
 *   One delivery may hold several whole transactions. A writer's promise resolves together with the delivery to
 *   waiting watchers, never before the events are published.
 * - History survives a restart: a watch may resume from any revision that was not compacted.
 */

export type Revision = bigint

export interface KeyValue {
  readonly key: string
  readonly value: Uint8Array
  /** Revision that created the key, and the one that last changed it. */
  readonly created: Revision
  readonly modified: Revision
}

/** Half-open key interval `[start, end)`. `prefixRange('/r/')` covers everything below a prefix. */
export interface Range {
  readonly start: string
  readonly end: string
}

export interface CallOptions {
  readonly signal?: AbortSignal
}

/** Guards a transaction: the key's `modified` revision must equal `modified`; `0n` means the key must not exist. */
export interface Compare {
  readonly key: string
  readonly modified: Revision
}

export type Operation =
  | { readonly do: 'put'; readonly key: string; readonly value: Uint8Array }
  | { readonly do: 'delete'; readonly key: string }

export interface Transaction {
  readonly compare: readonly Compare[]
  /** At most `MAX_OPERATIONS`, each key at most once. */
  readonly operations: readonly Operation[]
}

export type TransactionResult =
  | { readonly ok: true; readonly revision: Revision }
  /** `current` holds the current value of each compared key, in the order of `compare`; `undefined` if absent. */
  | { readonly ok: false; readonly revision: Revision; readonly current: readonly (KeyValue | undefined)[] }

export interface Event {
  readonly type: 'put' | 'delete'
  /** For a delete: the key, an empty value, and the deleting revision in `modified`. */
  readonly kv: KeyValue
  /** The replaced version. A watch without `until` may omit it. */
  readonly previous: KeyValue | undefined
}

export interface GetResult {
  readonly revision: Revision
  readonly kv: KeyValue | undefined
}

export interface ListResult {
  readonly revision: Revision
  readonly items: readonly KeyValue[]
  /** The range has more keys than `limit`. */
  readonly more: boolean
}

/** `at` reads the state as of that revision: `CompactedError` when it is older than the history, `FutureRevisionError` when newer than the newest. */
export interface Reads {
  get(key: string, options?: CallOptions & { readonly at?: Revision }): Promise<GetResult>
  list(range: Range, options?: CallOptions & { readonly at?: Revision; readonly limit?: number }): Promise<ListResult>
}

/** The part of a store that a backup needs. */
export type SnapshotSource = Reads & Pick<Store, 'readAll'> & AsyncDisposable

export interface Writes {
  /**
   * Throws `InvalidTransactionError` before writing, `UnknownOutcomeError` if the write may have been committed, and
   * any other `UnavailableError` if it was not. Deleting an absent key writes nothing. If `signal` aborts, the promise
   * rejects with its reason, but a transaction in flight may still be committed.
   */
  txn(transaction: Transaction, options?: CallOptions): Promise<TransactionResult>
}

export interface Watches {
  /**
   * Yields batches of the events in `range` with a revision above `after`: history first, then live events. Returns
   * when `signal` aborts, or after revision `until`, which must not be in the future. Throws `CompactedError` if
   * `after` is compacted, and `SlowWatcherError` if the consumer falls behind by more than the backend buffers.
   */
  watch(
    range: Range,
    options: { readonly after: Revision; readonly until?: Revision; readonly signal: AbortSignal },
  ): AsyncIterable<readonly Event[]>
}

/** Everything a store holds as of one revision. */
export interface SnapshotContent {
  readonly revision: Revision
  readonly keys: number
  /** Exactly `keys` of them, in key order. */
  readonly items: Iterable<KeyValue> | AsyncIterable<KeyValue>
  /** Releases the underlying snapshot. Must be called even if the items were not read. Idempotent. */
  readonly release?: () => void
  /** Name of the source store. */
  readonly store?: string
  /** Files that are backed up together with the keys. */
  readonly files?: readonly StoredFile[]
  /** The items include the Secret encryption keys. */
  readonly hasSecretKeys?: boolean
  /** Milliseconds since 1970; defaults to now. */
  readonly takenAtMs?: number
}

export interface StoredFile {
  /** Relative, with forward slashes. */
  readonly path: string
  readonly content: Uint8Array
}

/** The identity, format and space of a store that several servers share. */
export interface SharedStore {
  /** Random. Creating or restoring the store assigns a new one. */
  readonly storeID: string
  /** Releases without Secret encryption can still open this store. */
  readonly allowsOlderReleases: boolean
  /** Locks out those releases. Any that are running exit. */
  lockOutOlderReleases(): Promise<void>
  /** Whether the store is low on space, and still holds the values that were deleted at `revision`. */
  needsCompaction(revision: Revision): Promise<boolean>
}

export interface Store extends Reads, Writes, Watches, AsyncDisposable {
  /** Undefined if a single process owns the store. */
  readonly shared?: SharedStore
  /** Newest durable revision that this process knows. */
  readonly revision: Revision
  /**
   * The store's newest revision at some time after the call. When this resolves, every watch in this process has
   * received all events up to it, which makes reads from a watch cache linearizable. Immediate with the embedded store;
   * with etcd, concurrent callers share one round trip.
   */
  readRevision(options?: CallOptions): Promise<Revision>
  /**
   * Discards history older than `before`, which becomes the oldest revision for reads and watches; older ones throw
   * `CompactedError`. Idempotent. `before` is capped at the newest revision.
   */
  compact(before: Revision, options?: CallOptions): Promise<void>
  /** The full content at one revision, for a backup. The caller must release it. */
  readAll(options?: CallOptions): Promise<SnapshotContent>
  /** Writes one verified file that `restore` of any backend accepts: everything as of one revision, checksummed. */
  snapshot(file: string, options?: CallOptions): Promise<{ readonly revision: Revision; readonly keys: number }>
}

export const MAX_OPERATIONS = 120
export const MAX_KEY_BYTES = 1024

/** History before `compacted` is gone; the caller must relist. */
export class CompactedError extends Error {
  readonly compacted: Revision
  constructor(compacted: Revision) {
    super(`history before revision ${compacted} has been compacted`)
    this.compacted = compacted
  }
}

/** The watcher did not keep up; it may watch again from the last revision it has seen. */
export class SlowWatcherError extends Error {
  constructor() {
    super('watcher fell too far behind and was closed; watch again from the last revision seen')
  }
}

/** The backend cannot accept writes now (disk full, read-only, failed fsync). Reads continue. */
export class UnavailableError extends Error {}

/** The store has no space for the write. A smaller one, such as a plain delete, may still succeed. */
export class StoreFullError extends UnavailableError {}

/** The write may have been committed, or may still be. A blind retry could apply it twice. */
export class UnknownOutcomeError extends UnavailableError {
  constructor(why: string, options?: ErrorOptions) {
    super(`${why}; the write may or may not have been committed: read the object before retrying`, options)
  }
}

/** The store was restored or wiped after it was opened, and must be reopened. */
export class ReplacedError extends UnavailableError {}

/** The transaction exceeds a limit or repeats a key. Nothing was written. */
export class InvalidTransactionError extends Error {}

/** A read at a revision that does not exist yet. */
export class FutureRevisionError extends Error {
  constructor(requested: Revision, newest: Revision) {
    super(`revision ${requested} does not exist yet; the newest is ${newest}`)
  }
}

/** Sorts after every key: no key starts with the last code point. */
const PAST_ALL_KEYS = '\u{10ffff}'

/** The range of all keys that start with `prefix`; all keys when it is empty. It must end in ASCII, as `/r/` does. */
export function prefixRange(prefix: string): Range {
  if (prefix === '') return { start: '', end: PAST_ALL_KEYS }
  const last = prefix.charCodeAt(prefix.length - 1)
  if (last > 0x7f) throw new RangeError(`a prefix must end in an ASCII character: ${prefix}`)
  return { start: prefix, end: prefix.slice(0, -1) + String.fromCharCode(last + 1) }
}
