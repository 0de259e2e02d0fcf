/**
 * This server's in-memory copy of the tree, recent events and watchers. It is loaded once, and then updated by the
 * store watch or by this server's own durable commits, whichever comes first. Every write compares and updates
 * `/v2/index`, so all servers see the same order.
 */
import type { Logger } from 'pino'
import { CompactedError, type Event, type Revision, SlowWatcherError, type Store } from '../../store/store.ts'
import { type Entry, EventBuffer, isRemoval, WatcherHub } from './events.ts'
import { loadReplica } from './load.ts'
import { resolveEvent } from './previous-values.ts'
import {
  CHECKPOINT_KEY,
  type Checkpoint,
  decodeCheckpoint,
  decodeHead,
  decodeLog,
  type Head,
  INDEX_KEY,
  INITIAL_HEAD,
  LOG,
  type LogRecord,
  V2_RANGE,
} from './records.ts'
import { ExpiryHeap, isBelow, type Node, Tree } from './tree.ts'

const MAX_HELD = 100

interface Commit {
  readonly head: Head
  readonly revision: Revision
  readonly entries: readonly Entry[]
  readonly puts: readonly Node[]
}

export class Replica {
  readonly hub = new WatcherHub()
  readonly recentEvents = new EventBuffer()
  readonly #store: Store
  readonly #log: Logger
  readonly #waits: RevisionWaiters = createWaits()
  /** Keys changed since the checkpoint, with the index of their last change. */
  readonly dirty = new Map<string, number>()
  #tree = new Tree()
  #expiries = new ExpiryHeap()
  #head = INITIAL_HEAD
  checkpoint: Checkpoint = { ...INITIAL_HEAD, revision: 0n }
  #indexRevision: Revision = 0n
  #applied: Revision = 0n
  /** Called after changes have been applied to the tree. */
  onApplied: ((entries: readonly Entry[] | 'everything') => void) | undefined
  /** Called after the tree or the checkpoint has changed. */
  onChange: (() => void) | undefined
  /** Watch events received during a local commit. They most likely belong to that commit. */
  #bufferedEvents: (readonly Event[])[] | undefined

  #expired = 0

  constructor(store: Store, log: Logger) {
    this.#store = store
    this.#log = log
  }

  /** The number of keys that have expired since startup. */
  get expired(): number {
    return this.#expired
  }

  get tree(): Tree {
    return this.#tree
  }

  get head(): Head {
    return this.#head
  }

  get expiries(): ExpiryHeap {
    return this.#expiries
  }

  /** Everything up to this revision is in the tree. */
  get applied(): Revision {
    return this.#applied
  }

  /** The revision of `/v2/index` that the tree reflects, or 0 before the first write. */
  get indexRevision(): Revision {
    return this.#indexRevision
  }

  /** Loads a snapshot. Closes existing watches, so that clients reconnect. */
  async load(signal: AbortSignal): Promise<void> {
    const loaded = await loadReplica(this.#store, signal)
    this.#tree = new Tree()
    this.#expiries = new ExpiryHeap()
    this.recentEvents.clear()
    this.dirty.clear()
    for (const key of loaded.orphans) this.dirty.set(key, 0)
    for (const node of loaded.nodes) this.#put(node)
    for (const record of loaded.records) this.#replay(record)
    for (const entry of loaded.entries) this.recentEvents.push(entry)
    this.#head = loaded.head
    this.#indexRevision = loaded.indexRevision
    this.#applied = loaded.revision
    this.checkpoint = loaded.checkpoint
    this.hub.endAll()
    this.#waits.reached(this.#indexRevision)
    this.onChange?.()
    this.onApplied?.('everything')
  }

  /** Applies what other servers write, until `signal` aborts. */
  async follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        for await (const events of this.#store.watch(V2_RANGE, { after: this.#applied, signal }))
          this.#onStoreEvents(events)
      } catch (error) {
        if (signal.aborted) return
        if (error instanceof CompactedError) await this.load(signal)
        else if (!(error instanceof SlowWatcherError)) throw error
        this.#log.warn({ err: error }, 'the etcd v2 tree had fallen behind and caught up')
      }
    }
  }

  /** Resolves when the tree has seen that revision of `/v2/index`; rejects after `timeoutMs`. */
  async caughtUpTo(revision: Revision, timeoutMs: number): Promise<void> {
    if (this.#indexRevision < revision) await this.#waits.until(revision, timeoutMs)
  }

  /** Buffers watch events until `endCommit`, to avoid decoding this server's own commit. */
  beginCommit(): void {
    this.#bufferedEvents = []
  }

  endCommit(): void {
    const held = this.#bufferedEvents ?? []
    this.#bufferedEvents = undefined
    for (const events of held) this.#onStoreEvents(events)
  }

  apply({ head, revision, entries, puts }: Commit): void {
    if (revision <= this.#indexRevision) return
    this.#head = head
    this.#indexRevision = revision
    this.#applied = revision
    const fresh = entries.some(({ deletedDirectory }) => deletedDirectory) ? entries.map(({ key }) => key) : []
    for (const [at, entry] of entries.entries()) this.#applyEvent(entry, fresh.slice(0, at))
    this.#putAll(puts, head.index)
    this.#waits.reached(revision)
    this.onChange?.()
    this.onApplied?.(entries)
  }

  /** `fresh` lists keys from earlier events in the same transaction, whose nodes were never added to the tree. */
  #applyEvent(entry: Entry, fresh: readonly string[]): void {
    this.recentEvents.push(entry)
    if (entry.action === 'expire') this.#expired += 1
    if (!isRemoval(entry)) {
      this.hub.notify(entry, [])
      return
    }
    const deletedKeys = this.#deleteSubtree(entry)
    const passing = fresh.filter((key) => isBelow(key, entry.key) && !deletedKeys.includes(key))
    this.hub.notify(
      entry,
      passing.length > 0 || deletedKeys.length === 0 ? [...passing, ...deletedKeys, entry.key] : deletedKeys,
    )
  }

  #deleteSubtree({ key, index }: Pick<Entry, 'key' | 'index'>): string[] {
    const deletedKeys = this.#tree.deleteSubtree(key)
    for (const each of deletedKeys) this.dirty.set(each, index)
    return deletedKeys
  }

  /** Applies a record that is newer than the checkpoint. */
  #replay({ entries, puts }: LogRecord<unknown>): void {
    for (const entry of entries) if (isRemoval(entry)) this.#deleteSubtree(entry)
    this.#putAll(puts, entries.at(-1)?.index ?? 0)
  }

  /** Adds directories before their contents. */
  #putAll(puts: readonly Node[], index: number): void {
    for (const node of puts.toSorted((a, b) => a.key.length - b.key.length)) {
      this.#put(node)
      this.dirty.set(node.key, index)
    }
  }

  #put(node: Node): void {
    this.#tree.put(node)
    if (node.expires !== undefined) this.#expiries.push(node.expires, node.key)
  }

  /** Transactions arrive complete and in order. Several in one call are separated by revision. */
  #onStoreEvents(events: readonly Event[]): void {
    if (this.#bufferedEvents && this.#bufferedEvents.length < MAX_HELD) {
      this.#bufferedEvents.push(events)
      return
    }
    const held = this.#bufferedEvents ?? []
    this.#bufferedEvents = undefined
    for (const earlier of held) this.#onStoreEvents(earlier)
    let begin = 0
    for (let at = 1; at <= events.length; at += 1) {
      if (events[at]?.kv.modified === events[begin]?.kv.modified) continue
      this.#onTransaction(events.slice(begin, at))
      begin = at
    }
  }

  #onTransaction(events: readonly Event[]): void {
    const revision = events[0]?.kv.modified ?? 0n
    if (revision <= this.#applied) return
    this.#applied = revision
    const put = (key: string) => events.find(({ kv, type }) => type === 'put' && kv.key === key)?.kv
    const checkpoint = put(CHECKPOINT_KEY)
    if (checkpoint) this.setCheckpoint(decodeCheckpoint(checkpoint.value), revision)
    const index = put(INDEX_KEY)
    if (index === undefined) return // a checkpoint or a log trim
    const records = events.filter(({ kv, type }) => type === 'put' && kv.key.startsWith(LOG.start))
    const decoded = records.map(({ kv }) => decodeLog(kv.value))
    const entries = decoded.flatMap((record) =>
      record.entries.flatMap((each) => resolveEvent(each, this.#tree.get(each.key)) ?? []),
    )
    this.apply({ head: decodeHead(index.value), revision, entries, puts: decoded.flatMap((record) => record.puts) })
  }

  /** Records a checkpoint from any server. Keys unchanged since `index` are no longer dirty. */
  setCheckpoint(index: number, revision: Revision): void {
    if (revision <= this.checkpoint.revision) return
    this.checkpoint = { index, loggedBytes: this.#head.loggedBytes, revision }
    for (const [key, changed] of this.dirty) if (changed <= index) this.dirty.delete(key)
    this.onChange?.()
  }
}

/** Callers that wait for this server to reach a revision. */
interface RevisionWaiters {
  until(revision: Revision, timeoutMs: number): Promise<void>
  reached(revision: Revision): void
}

interface RevisionWaiter {
  readonly revision: Revision
  readonly resolve: () => void
}

function createWaits(): RevisionWaiters {
  const waiting = new Set<RevisionWaiter>()
  return {
    until: (revision, timeoutMs) =>
      new Promise((resolve, reject) => {
        const one: RevisionWaiter = { revision, resolve: () => settle(resolve) }
        const timer = setTimeout(
          () => settle(() => reject(new Error('timed out waiting for the store watch to catch up'))),
          timeoutMs,
        )
        function settle(how: () => void): void {
          clearTimeout(timer)
          waiting.delete(one)
          how()
        }
        waiting.add(one)
      }),
    reached: (revision) => {
      for (const one of waiting) if (one.revision <= revision) one.resolve()
    },
  }
}

const TIMEOUT_MS = 10_000

/**
 * Linearizable reads. Readers share one store query, which must start after they arrived, and then wait for the tree to
 * reach its revision.
 */
export function createCatchUp(store: Store, replica: Replica): () => Promise<void> {
  let inFlight: Promise<void> | undefined
  let next: Promise<void> | undefined
  const query = async () => {
    const { kv } = await withStoreTimeout(store.get(INDEX_KEY), TIMEOUT_MS)
    if (kv !== undefined) await replica.caughtUpTo(kv.modified, TIMEOUT_MS)
  }
  const start = () => {
    const ownQuery = query().finally(() => {
      if (inFlight === ownQuery) inFlight = undefined
    })
    inFlight = ownQuery
    return ownQuery
  }
  return () => {
    if (inFlight === undefined) return start()
    // The query in flight may have started before this reader arrived.
    next ??= inFlight
      .catch(() => undefined)
      .then(() => {
        next = undefined
        return start()
      })
    return next
  }
}

/** Rejects after `timeoutMs`. The operation itself may still complete. */
export function withStoreTimeout<T>(answer: Promise<T>, timeoutMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error('etcdserver: request timed out')), timeoutMs)
    answer.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
