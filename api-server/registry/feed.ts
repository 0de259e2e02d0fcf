/**
 * A single store watch on `/r/` updates the caches of all kinds in revision order. Writers wait until the feed has
 * applied their write, which gives read-after-write consistency. `setCustomKinds` adds and removes custom kinds at run time.
 */
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises'
import type { Logger } from 'pino'
import type { Kind } from '../../crds/kind/kind.ts'
import {
  CompactedError,
  type Event,
  type KeyValue,
  prefixRange,
  type Range,
  ReplacedError,
  type Revision,
  SlowWatcherError,
  type Store,
  UnavailableError,
} from '../store/store.ts'
import { kindPrefix, objectsPrefix } from './entry.ts'
import { noSuchPath, StatusError } from './errors.ts'
import { HeartbeatTimes } from './heartbeat-times.ts'
import { LOGS_PREFIX, LogCache } from './history/records.ts'
import { KindCache } from './kind-cache.ts'
import { ServedKinds } from './served-kinds.ts'

const RETRY_MS = 1_000

interface Waiter {
  readonly revision: Revision
  readonly resolve: () => void
  readonly reject: (error: Error) => void
}

export class Feed {
  readonly #store: Store
  readonly log: Logger
  readonly kinds: ServedKinds
  readonly heartbeats = new HeartbeatTimes()
  /** Called with `<namespace or ->/<name>` after an object of any kind has changed or was reloaded. Must not throw. */
  onChange: ((key: string, kind: Kind) => void) | undefined
  readonly #caches = new Map<string, KindCache>()
  /** By storage prefix, which a kind shares with its other versions and its views. */
  readonly #readers = new Map<string, KindCache[]>()
  readonly #loading = new Set<LoadingCache>()
  #logs = new LogCache()
  #revision: Revision = 0n
  readonly #waiting = new Set<Waiter>()
  /** Set once the feed has stopped. */
  #ended: Error | undefined

  constructor(store: Store, kinds: readonly Kind[], log: Logger) {
    this.#store = store
    this.log = log
    this.kinds = new ServedKinds(kinds)
    for (const kind of kinds) if (!kind.view) this.#install(new KindCache(kind))
    for (const kind of kinds) if (kind.view) this.#install(new KindCache(kind, this.#caches.get(kind.view.of.key)))
  }

  #install(cache: KindCache): void {
    const prefix = kindPrefix(cache.kind)
    this.#caches.set(cache.kind.key, cache)
    this.#readers.set(prefix, [...(this.#readers.get(prefix) ?? []), cache])
  }

  #remove(cache: KindCache): void {
    const prefix = kindPrefix(cache.kind)
    const rest = (this.#readers.get(prefix) ?? []).filter((one) => one !== cache)
    this.#caches.delete(cache.kind.key)
    if (rest.length > 0) this.#readers.set(prefix, rest)
    else this.#readers.delete(prefix)
  }

  /** Newest revision that every cache reflects. */
  get revision(): Revision {
    return this.#revision
  }

  /** Drops the changes up to `revision` from all caches. */
  expireChanges(revision: Revision): void {
    for (const cache of this.#caches.values()) cache.expireChanges(revision)
  }

  /** The history logs of all objects. */
  get logs(): LogCache {
    return this.#logs
  }

  /** Whether an object of a served kind is stored under the key. */
  has(storeKey: string): boolean {
    const { caches, key } = this.#locate(storeKey)
    return caches[0]?.entries.get(key) !== undefined
  }

  /** Throws 404 for a custom kind that has been removed. */
  cache(kind: Pick<Kind, 'key'>): KindCache {
    const cache = this.#caches.get(kind.key)
    if (cache === undefined) throw noSuchPath()
    return cache
  }

  /** One cache per storage prefix, preferring that of the storage version if it is served. */
  get collections(): Iterable<KindCache> {
    const isStored = ({ kind }: KindCache) => Number(kind.apiVersion === kind.storedAs)
    const own = [...this.#caches.values()]
      .filter(({ kind }) => kind.view === undefined && kind.metricsFor === undefined)
      .sort((a, b) => isStored(a) - isStored(b))
    return new Map(own.map((cache) => [kindPrefix(cache.kind), cache])).values()
  }

  /**
   * Sets the custom kinds to cache and serve. A redefined kind keeps its watchers; those of a removed kind are closed.
   * Rejects without changing anything if a kind cannot be loaded. Must not be called concurrently.
   */
  async setCustomKinds(custom: readonly Kind[]): Promise<void> {
    const added = custom
      .filter((kind) => this.#caches.get(kind.key)?.kind !== kind)
      .map((kind) => new LoadingCache(kind))
    if (added.length === 0 && this.kinds.all.length === this.kinds.builtIn.length + custom.length) return
    try {
      for (const loading of added) {
        this.#loading.add(loading)
        await loading.load(this.#store, this.#revision)
      }
      this.#replaceCaches(added, new Set(custom.map(({ key }) => key)))
      this.kinds.replaceCustom(custom)
      this.#reportAll(added.map(({ cache }) => cache))
    } finally {
      for (const loading of added) this.#loading.delete(loading)
    }
  }

  /** Synchronous, so that no change is lost between the old and the new cache. */
  #replaceCaches(added: readonly LoadingCache[], wanted: ReadonlySet<string>): void {
    for (const cache of added.map((loading) => loading.finish())) {
      const before = this.#caches.get(cache.kind.key)
      if (before) this.#remove(before)
      this.#install(before ? cache.takeOverFrom(before) : cache)
    }
    for (const cache of [...this.#caches.values()])
      if (cache.kind.structure && !wanted.has(cache.kind.key)) {
        this.#remove(cache)
        cache.watchers.end()
      }
  }

  #reportAll(caches: Iterable<KindCache>): void {
    for (const { entries, kind } of caches) for (const { key } of entries.from('')) this.onChange?.(key, kind)
  }

  /** Loads everything; afterwards `run` keeps it current. */
  async load(): Promise<void> {
    let at: Revision = 0n
    for await (const { revision, items } of listPages(this.#store, prefixRange(objectsPrefix))) {
      at = revision
      for (const item of items) {
        const { key, value, modified } = item
        if (key.startsWith(LOGS_PREFIX)) this.#logs.apply(item)
        const place = this.#locate(key)
        for (const cache of place.caches) cache.load(place.key, value, modified)
      }
    }
    for (const cache of this.#caches.values()) cache.reset(at)
    this.heartbeats.recordLoad()
    this.#advance(at)
  }

  /** Watches the store until `signal` aborts. Pending waiters get UnavailableError when it stops for any reason. */
  async run(signal: AbortSignal): Promise<void> {
    try {
      while (!signal.aborted) await this.#follow(signal)
    } finally {
      this.#ended = new UnavailableError('the server has stopped watching the store')
      for (const { reject } of this.#waiting) reject(this.#ended)
      this.#waiting.clear()
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    try {
      for await (const batch of this.#store.watch(prefixRange(objectsPrefix), { after: this.#revision, signal }))
        this.#apply(batch)
    } catch (error) {
      if (signal.aborted) return
      if (error instanceof CompactedError) await this.#reloadWithRetries(signal)
      else if (!(error instanceof SlowWatcherError)) throw error
      else this.log.warn({ revision: this.#revision }, 'feed fell behind the store and resumes')
    }
  }

  /** The caches keep serving their last state while the store is unavailable. */
  async #reloadWithRetries(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.#reload()
        return
      } catch (error) {
        if (error instanceof ReplacedError) throw error
        this.log.warn({ err: error }, 'failed to reload the watch cache, will retry')
        await delay(RETRY_MS, undefined, { signal }).catch(() => undefined)
      }
    }
  }

  /** Reloads all kinds after the missed changes were compacted, then swaps the new state in synchronously. */
  async #reload(): Promise<void> {
    const missedAfter = this.#revision
    const at = await this.#store.readRevision()
    const loaded: (readonly [KindCache, LoadingCache])[] = []
    for (const cache of [...this.#caches.values()]) {
      const loading = new LoadingCache(cache.kind)
      await loading.load(this.#store, at)
      loaded.push([cache, loading])
    }
    const logs = new LogCache()
    for await (const { items } of listPages(this.#store, prefixRange(LOGS_PREFIX), at))
      for (const item of items) logs.apply(item)
    this.#logs = logs
    for (const loading of this.#loading) loading.invalidate()
    for (const [cache, loading] of loaded) cache.replaceWith(loading.finish(), at)
    this.heartbeats.recordLoad()
    this.#advance(at)
    this.#reportAll(this.#caches.values())
    this.log.warn({ missedAfter, revision: at }, 'reloaded the watch cache after a compaction')
  }

  /** Resolves once the caches reflect `revision`; rejects with UnavailableError when they never will. */
  waitForRevision(revision: Revision): Promise<void> {
    return new Promise((resolve, reject) => this.#wait({ revision, resolve, reject }))
  }

  /** Resolves to whether the caches reach `revision` within `timeoutMs`. */
  async waitForRevisionWithin(revision: Revision, timeoutMs: number): Promise<boolean> {
    if (revision <= this.#revision) return true
    let cancel = (): void => {}
    const waitForRevision = new Promise<boolean>((resolve, reject) => {
      const waiter = { revision, resolve: () => resolve(true), reject }
      const timer = setTimeout(() => resolve(false), timeoutMs)
      cancel = () => {
        clearTimeout(timer)
        this.#waiting.delete(waiter)
      }
      this.#wait(waiter)
    })
    return waitForRevision.finally(cancel)
  }

  #wait(waiter: Waiter): void {
    if (waiter.revision <= this.#revision) waiter.resolve()
    else if (this.#ended) waiter.reject(this.#ended)
    else this.#waiting.add(waiter)
  }

  #apply(batch: readonly Event[]): void {
    for (const loading of this.#loading) loading.bufferChanges(batch)
    for (const { type, kv } of batch) {
      if (kv.key.startsWith(LOGS_PREFIX)) this.#logs.apply(kv)
      const place = this.#locate(kv.key)
      for (const cache of place.caches)
        if (type === 'put') cache.put(place.key, kv.value, kv.modified)
        else cache.remove(place.key, kv.modified)
      const [stored] = place.caches
      if (stored === undefined) continue
      this.heartbeats.recordChange(stored, place.key)
      this.onChange?.(place.key, stored.kind)
    }
    const last = batch.at(-1)
    if (last !== undefined) this.#advance(last.kv.modified)
  }

  #advance(revision: Revision): void {
    this.#revision = revision
    for (const waiter of this.#waiting) {
      if (waiter.revision > revision) continue
      this.#waiting.delete(waiter)
      waiter.resolve()
    }
  }

  #locate(key: string): { readonly caches: readonly KindCache[]; readonly key: string } {
    const at = key.indexOf('/', key.indexOf('/', objectsPrefix.length) + 1) + 1
    return { caches: this.#readers.get(key.slice(0, at)) ?? [], key: key.slice(at) }
  }
}

const LIST_PAGE = 5_000
/** Objects to load before yielding to the event loop. */
const LOAD_BATCH_SIZE = 128
/** A load that falls this many changes behind is abandoned and restarted. */
const MAX_CHANGES = 100_000

class LoadingCache {
  readonly cache: KindCache
  readonly #prefix: string
  #changes: Event[] = []
  #isInvalid = false

  constructor(kind: Kind) {
    this.cache = new KindCache(kind)
    this.#prefix = kindPrefix(kind)
  }

  /** Buffers the changes that the feed applies during the load. */
  bufferChanges(batch: readonly Event[]): void {
    for (const event of batch)
      if (event.kv.key.startsWith(this.#prefix) && this.#changes.length <= MAX_CHANGES) this.#changes.push(event)
  }

  /** Discards the load, because changes were missed. */
  invalidate(): void {
    this.#isInvalid = true
  }

  /** Every change after `at` must be passed to `bufferChanges`. */
  async load(store: Store, at: Revision): Promise<void> {
    for await (const { items } of listPages(store, prefixRange(this.#prefix), at))
      for (const [index, { key, value, modified }] of items.entries()) {
        this.cache.load(key.slice(this.#prefix.length), value, modified)
        if (index % LOAD_BATCH_SIZE === LOAD_BATCH_SIZE - 1) await nextTurn()
      }
    this.cache.reset(at)
  }

  /** Replays the buffered changes. From then on the feed must update the cache directly. */
  finish(): KindCache {
    if (this.#isInvalid) throw new Error(`the store history was compacted while ${this.#prefix} was loading`)
    if (this.#changes.length > MAX_CHANGES) throw new Error(`${this.#prefix} changes faster than it can be loaded`)
    for (const { type, kv } of this.#changes.splice(0)) {
      const key = kv.key.slice(this.#prefix.length)
      if (type === 'put') this.cache.put(key, kv.value, kv.modified)
      else this.cache.remove(key, kv.modified)
    }
    return this.cache
  }
}

/** Lists a range at one revision: `at`, or the latest when the first page is read. */
async function* listPages(
  store: Store,
  { start, end }: Range,
  at?: Revision,
): AsyncGenerator<{ readonly revision: Revision; readonly items: readonly KeyValue[] }> {
  let revision = at
  for (let from = start; ; ) {
    const options = { limit: LIST_PAGE, ...(revision !== undefined && { at: revision }) }
    const page = await store.list({ start: from, end }, options)
    revision ??= page.revision
    yield { revision, items: page.items }
    const last = page.items.at(-1)
    if (!page.more || last === undefined) return
    from = `${last.key}\0`
  }
}

export class CacheSync {
  readonly #store: Pick<Store, 'readRevision'>
  readonly #feed: Pick<Feed, 'revision'>
  /** The feed has processed all revisions up to this one, including writes outside its prefix. */
  #syncedRevision: Revision = 0n

  constructor(store: Pick<Store, 'readRevision'>, feed: Pick<Feed, 'revision'>) {
    this.#store = store
    this.#feed = feed
  }

  /** Costs one etcd round trip, shared by concurrent callers, and nothing with the embedded store. */
  async ensure(): Promise<void> {
    const revision = await this.#store.readRevision()
    if (revision <= this.#feed.revision || revision <= this.#syncedRevision) return
    // The store has already emitted the revision, and the feed consumes it within this event loop iteration.
    await nextTurn()
    this.#syncedRevision = revision
  }

  /**
   * Retries a write once if a stale cache may have caused its rejection. A 404 or 409 may depend on any object. Other
   * rejections are retried only if the written object has changed, so that a webhook is not asked the same question twice.
   */
  async retryIfBehind<T>(attempt: () => Promise<T>, cachedVersion: () => Revision | undefined): Promise<T> {
    const [revision, version] = [this.#feed.revision, cachedVersion()]
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof StatusError) || error.status.code >= 500) throw error
      const dependsOnOthers = [404, 409].includes(error.status.code)
      if (!dependsOnOthers && version === undefined) throw error
      await this.ensure()
      if (dependsOnOthers ? this.#feed.revision === revision : cachedVersion() === version) throw error
      return attempt()
    }
  }
}
