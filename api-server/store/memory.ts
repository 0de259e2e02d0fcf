/** An in-memory store, for tests and as the reference implementation of the contract. */

import { binarySearch } from '../../lib/util/binary-search.ts'
import { type FollowOptions, type History, watchFromHistory } from './follow.ts'
import { compareKeys, createRangeTest } from './keys.ts'
import { applyPastVersions, checkReadable, type PastVersions } from './past.ts'
import { type SnapshotSummary, writeSnapshot } from './snapshot/file.ts'
import {
  type CallOptions,
  CompactedError,
  type Event,
  type GetResult,
  type KeyValue,
  type ListResult,
  prefixRange,
  type Range,
  type Revision,
  type SnapshotContent,
  type Store,
  type Transaction,
  type TransactionResult,
  UnavailableError,
} from './store.ts'
import { type Change, changesOf, checkTransaction, comparesHold } from './transaction.ts'
import { type Bounds, createWatchHub, DEFAULT_BOUNDS, type WatchHub } from './watch-hub.ts'

export interface MemoryOptions {
  readonly watchBounds?: Bounds
  /** Changes retained for watches and historical reads. */
  readonly historyMaxChanges?: number
  /** The keys that the store begins with. Its history begins at `revision`. */
  readonly content?: { readonly revision: Revision; readonly items: Iterable<KeyValue> }
}

type ListOptions = CallOptions & { readonly at?: Revision; readonly limit?: number }

const PAGE_EVENTS = 1_000

function eventOf({ type, key, value, created, before }: Change<KeyValue>, revision: Revision): Event {
  return { type, kv: { key, value, created, modified: revision }, previous: before }
}

/** The current keys: a map for lookups and a sorted list for ranges. */
class CurrentState {
  readonly #byKey = new Map<string, KeyValue>()
  readonly #keys: string[] = []

  get(key: string): KeyValue | undefined {
    return this.#byKey.get(key)
  }

  apply({ type, kv }: Event): void {
    if (type === 'delete') {
      this.#byKey.delete(kv.key)
      this.#keys.splice(this.#position(kv.key), 1)
      return
    }
    if (!this.#byKey.has(kv.key)) this.#keys.splice(this.#position(kv.key), 0, kv.key)
    this.#byKey.set(kv.key, kv)
  }

  /** At most `max` entries in key order. */
  entries({ start, end }: Range, max: number): (readonly [string, KeyValue])[] {
    const from = this.#position(start)
    const to = Math.max(from, Math.min(this.#position(end), from + max))
    return this.#keys.slice(from, to).map((key) => [key, this.#byKey.get(key) as KeyValue])
  }

  /** Index of the first key that does not sort before `key`. */
  #position(key: string): number {
    return binarySearch(this.#keys.length, (at) => compareKeys(this.#keys[at] ?? '', key) < 0)
  }
}

/** Every transaction since `compacted`; each revision has exactly one. */
class Log implements History {
  #transactions: (readonly Event[])[] = []
  #compacted: Revision

  constructor(compacted: Revision) {
    this.#compacted = compacted
  }

  get compacted(): Revision {
    return this.#compacted
  }

  get revision(): Revision {
    return this.#compacted + BigInt(this.#transactions.length)
  }

  get length(): number {
    return this.#transactions.length
  }

  append(events: readonly Event[]): void {
    this.#transactions.push(events)
  }

  forget(before: Revision): void {
    const target = before < this.revision ? before : this.revision
    if (target <= this.#compacted) return
    this.#transactions = this.#transactions.slice(Number(target - this.#compacted))
    this.#compacted = target
  }

  *after(revision: Revision): Generator<Event> {
    for (let i = Number(revision - this.#compacted); i < this.#transactions.length; i++)
      yield* this.#transactions[i] ?? []
  }

  eventsAfter(after: Revision, range: Range): { events: Event[]; through: Revision } {
    if (after < this.#compacted) throw new CompactedError(this.#compacted)
    const wants = createRangeTest(range)
    const events: Event[] = []
    let through = after
    while (through < this.revision && events.length < PAGE_EVENTS) {
      const next = this.#transactions[Number(through - this.#compacted)] ?? []
      events.push(...next.filter(({ kv }) => wants(kv.key)))
      through += 1n
    }
    return { events, through }
  }
}

class MemoryStore implements Store {
  readonly #current = new CurrentState()
  readonly #log: Log
  readonly #hub: WatchHub
  readonly #historyMaxChanges: number
  #closed = false

  constructor({ watchBounds = DEFAULT_BOUNDS, historyMaxChanges = 100_000, content }: MemoryOptions) {
    this.#log = new Log(content?.revision ?? 0n)
    for (const kv of content?.items ?? []) this.#current.apply({ type: 'put', kv, previous: undefined })
    this.#hub = createWatchHub(watchBounds)
    this.#historyMaxChanges = historyMaxChanges
  }

  get revision(): Revision {
    return this.#log.revision
  }

  async get(key: string, { at, signal }: CallOptions & { readonly at?: Revision } = {}): Promise<GetResult> {
    signal?.throwIfAborted()
    if (at === undefined) return { revision: this.revision, kv: this.#current.get(key) }
    const undo = this.#undoSince(at, (changed) => changed === key)
    return { revision: at, kv: undo.has(key) ? undo.get(key) : this.#current.get(key) }
  }

  async list(
    range: Range,
    { at = this.revision, limit = Number.POSITIVE_INFINITY, signal }: ListOptions = {},
  ): Promise<ListResult> {
    signal?.throwIfAborted()
    const undo = this.#undoSince(at, createRangeTest(range))
    const entries = applyPastVersions(this.#current.entries(range, limit + 1 + undo.size), undo)
    const items = entries.slice(0, limit).map(([, kv]) => kv)
    return { revision: at, items, more: entries.length > items.length }
  }

  async readRevision({ signal }: CallOptions = {}): Promise<Revision> {
    signal?.throwIfAborted()
    return this.revision
  }

  async txn(transaction: Transaction, { signal }: CallOptions = {}): Promise<TransactionResult> {
    signal?.throwIfAborted()
    checkTransaction(transaction)
    if (this.#closed) throw new UnavailableError('the store is closed')
    const read = (key: string) => this.#current.get(key)
    if (!comparesHold(transaction, read)) {
      return { ok: false, revision: this.revision, current: transaction.compare.map(({ key }) => read(key)) }
    }
    const revision = this.revision + 1n
    const changes = changesOf(transaction, revision, read)
    if (changes.length > 0) this.#commit(changes.map((change) => eventOf(change, revision)))
    return { ok: true, revision: this.revision }
  }

  watch(range: Range, options: FollowOptions): AsyncIterable<readonly Event[]> {
    return watchFromHistory(this.#log, this.#hub, range, options)
  }

  async compact(before: Revision, { signal }: CallOptions = {}): Promise<void> {
    signal?.throwIfAborted()
    this.#log.forget(before)
  }

  async readAll({ signal }: CallOptions = {}): Promise<SnapshotContent> {
    signal?.throwIfAborted()
    const items = this.#current.entries(prefixRange(''), Number.POSITIVE_INFINITY).map(([, kv]) => kv)
    return { revision: this.revision, keys: items.length, items }
  }

  async snapshot(file: string, options: CallOptions = {}): Promise<SnapshotSummary> {
    return writeSnapshot(file, await this.readAll(), options)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true
    this.#hub.close(new UnavailableError('the store is closed'))
  }

  #commit(events: readonly Event[]): void {
    for (const event of events) this.#current.apply(event)
    this.#log.append(events)
    // Trim in bulk, because dropping one entry per write would copy the log each time.
    if (this.#log.length > 2 * this.#historyMaxChanges)
      this.#log.forget(this.revision - BigInt(this.#historyMaxChanges))
    this.#hub.publish(events.map((event) => ({ key: event.kv.key, event: () => event })))
    this.#hub.deliver()
  }

  #undoSince(at: Revision, wants: (key: string) => boolean): PastVersions<KeyValue> {
    checkReadable(at, this.#log)
    const undo = new Map<string, KeyValue | undefined>()
    for (const { kv, previous } of this.#log.after(at)) {
      if (wants(kv.key) && !undo.has(kv.key)) undo.set(kv.key, previous)
    }
    return undo
  }
}

/** Opens a store that lives as long as the process. */
export function openMemoryStore(options: MemoryOptions = {}): Store {
  return new MemoryStore(options)
}
