/** Indexes that catch up with their source when they are queried, at a cost that follows the number of changes. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Kind } from '../../crds/kind/kind.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { type Handle, type ObjectSource, objectKey } from './source.ts'

/** Returns the groups to which an object belongs. */
export type Indexer = (handle: Handle, source: ObjectSource, kind: Kind) => readonly string[]

const SLICE_MS = 10
const NO_KEYS: ReadonlySet<string> = new Set()

/** Calls `work` for each item, and lets the event loop serve other requests in between. */
export async function forEachYielding<T>(items: Iterable<T>, work: (item: T) => Promise<void> | void): Promise<void> {
  let sliceEndMs = performance.now() + SLICE_MS
  for (const item of items) {
    const pending = work(item)
    if (pending !== undefined) await pending
    if (performance.now() < sliceEndMs) continue
    await nextTurn()
    sliceEndMs = performance.now() + SLICE_MS
  }
}

export class ObjectIndex {
  /** The keys of each group's objects. */
  readonly groups = new Map<string, Set<string>>()
  lastUsedMs = 0
  readonly #memberships = new Map<string, readonly string[]>()
  /** The versions that are already grouped, so that a rescan parses only what has changed. */
  readonly #seen = new WeakSet<Handle>()
  readonly #source: ObjectSource
  readonly #kind: Kind
  readonly #indexer: Indexer
  readonly #namespace: string | undefined
  #revision: bigint | undefined
  readonly #serialize = limiter(1)

  constructor(source: ObjectSource, kind: Kind, indexer: Indexer, namespace: string | undefined) {
    this.#source = source
    this.#kind = kind
    this.#indexer = indexer
    this.#namespace = namespace
  }

  keys(group: string): ReadonlySet<string> {
    return this.groups.get(group) ?? NO_KEYS
  }

  /** Resolves once the index reflects every change made before the call. */
  refresh(): Promise<void> {
    this.lastUsedMs = performance.now()
    return this.#serialize(() => this.#catchUp())
  }

  async #catchUp(): Promise<void> {
    const revision = this.#source.revision()
    const changed = this.#revision === undefined ? undefined : this.#source.changedSince(this.#kind, this.#revision)
    const prefix = this.#namespace === undefined ? '' : objectKey(this.#namespace, '')
    // Other requests read the index during a rescan, so it is updated in place instead of being cleared.
    const keys = changed?.filter((key) => key.startsWith(prefix)) ?? [
      ...this.#memberships.keys(),
      ...Array.from(this.#source.list(this.#kind, this.#namespace), ({ key }) => key),
    ]
    await forEachYielding(this.#revision === undefined ? keys : new Set(keys), (key) => this.#update(key))
    this.#revision = revision
  }

  #update(key: string): void {
    const handle = this.#source.find(this.#kind, key)
    if (handle && this.#seen.has(handle)) return
    const groups = handle ? this.#indexer(handle, this.#source, this.#kind) : []
    if (handle) this.#seen.add(handle)
    for (const group of this.#memberships.get(key) ?? []) {
      const members = this.groups.get(group)
      if (members?.delete(key) && members.size === 0) this.groups.delete(group)
    }
    if (groups.length === 0) this.#memberships.delete(key)
    else this.#memberships.set(key, groups)
    for (const group of groups) this.groups.set(group, (this.groups.get(group) ?? new Set<string>()).add(key))
  }
}

const FORGET_AFTER_MS = 10 * 60_000

/** Creates indexes on first use, and drops those that have not been used for a while. */
export class Indexes {
  readonly #source: ObjectSource
  readonly #all = new Map<Indexer, Map<string, ObjectIndex>>()
  #sweep: NodeJS.Timeout | undefined

  constructor(source: ObjectSource) {
    this.#source = source
  }

  /** With a namespace, covers only that namespace. */
  async get(kind: Kind, indexer: Indexer, namespace?: string): Promise<ObjectIndex> {
    const scopes = this.#all.get(indexer) ?? new Map<string, ObjectIndex>()
    const scope = `${kind.key} ${namespace ?? ''}`
    const index = scopes.get(scope) ?? new ObjectIndex(this.#source, kind, indexer, namespace)
    this.#all.set(indexer, scopes.set(scope, index))
    this.#scheduleSweep()
    await index.refresh()
    return index
  }

  #scheduleSweep(): void {
    this.#sweep ??= setTimeout(() => {
      this.#sweep = undefined
      const oldestMs = performance.now() - FORGET_AFTER_MS
      for (const scopes of this.#all.values())
        for (const [scope, { lastUsedMs }] of scopes) if (lastUsedMs < oldestMs) scopes.delete(scope)
      if ([...this.#all.values()].some(({ size }) => size > 0)) this.#scheduleSweep()
    }, FORGET_AFTER_MS).unref()
  }
}
