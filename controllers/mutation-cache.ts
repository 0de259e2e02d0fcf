/**
 * An informer's cache, overlaid with the controller's own writes until their watch events arrive. It serves the purpose of
 * Kubernetes' expectations: a controller does not create or delete a second object because its cache lags behind the first.
 */
import type { ApiObject } from '../crds/kind/kind.ts'
import { keyOf, stripManagedFields, versionOf } from '../lib/client/informer.ts'
import type { Clock } from '../lib/time/clock.ts'
import { scaledTimeout } from '../lib/time/timeouts.ts'

interface Cache<T> {
  get(key: string): Readonly<T> | undefined
  list(): Readonly<T>[]
}

/** Keys are those of the informer: `name`, or `namespace/name`. */
export interface MutationCache<T extends ApiObject> {
  get(key: string): Readonly<T> | undefined
  childrenOf(uid: string): Readonly<T>[]
  /** Whether the informer has yet to report a write to one of these children. */
  hasPendingWrites(uid: string): boolean
  /** Records the server's response to a write. */
  recordWrite(object: Readonly<T>): void
  /** Records a deletion. The object has a deletionTimestamp until the informer confirms it. */
  markDeleted(object: Readonly<T>): void
  /** Must be called for every key that the informer reports. */
  changed(key: string): void
  /** Discards the recorded writes and rebuilds the index from the informer. */
  reset(): void
}

/** How long a write is remembered by default if its watch event never arrives. */
export const MUTATION_TTL_MS = 5_000

/** `parentOf` returns the index key for `childrenOf`, usually the owner's uid. */
export function createMutationCache<T extends ApiObject>(
  cache: Cache<T>,
  parentOf: (object: Readonly<T>) => string | undefined,
  clock: Clock,
  ttlMs = MUTATION_TTL_MS,
): MutationCache<T> {
  const written = new Map<string, { readonly object: Readonly<T>; readonly untilMs: number }>()
  /** The uid of each deleted object, by key. */
  const deleted = new Map<string, string | undefined>()
  const index = createParentIndex(parentOf)
  /** Watch events are ordered, so an object up to this one's version that the informer lacks has been deleted. */
  let lastObserved: Readonly<T> | undefined
  const latest = (key: string): Readonly<T> | undefined => {
    const cached = cache.get(key)
    const own = written.get(key)
    if (own === undefined) return cached
    const observed = cached ?? lastObserved
    const isNewer = versionOf(own.object) > (observed ? versionOf(observed) : -1n)
    if (isNewer && clock.monotonicMs() < own.untilMs) return own.object
    written.delete(key)
    index.put(key, cached)
    return cached
  }
  const get = (key: string): Readonly<T> | undefined => {
    const object = latest(key)
    if (!deleted.has(key)) return object
    if (object && object.metadata.uid === deleted.get(key) && !object.metadata.deletionTimestamp)
      return { ...object, metadata: { ...object.metadata, deletionTimestamp: clock.now().toISOString() } }
    deleted.delete(key)
    return object
  }
  return {
    get,
    childrenOf: (uid) => {
      const objects = index.keys(uid).flatMap((key) => get(key) ?? [])
      return objects.filter((object) => parentOf(object) === uid)
    },
    hasPendingWrites: (uid) => index.keys(uid).some((key) => written.has(key)),
    recordWrite: (object) => {
      const key = keyOf(object)
      // An update that sent managedFields back would have the server parse and compare them.
      written.set(key, { object: stripManagedFields(object), untilMs: clock.monotonicMs() + scaledTimeout(ttlMs) })
      index.put(key, get(key))
    },
    markDeleted: (object) => {
      if (latest(keyOf(object))) deleted.set(keyOf(object), object.metadata.uid)
    },
    changed: (key) => {
      const cached = cache.get(key)
      if (cached === undefined) written.delete(key)
      else lastObserved = cached
      index.put(key, get(key))
    },
    reset: () => {
      for (const each of [written, deleted, index]) each.clear()
      for (const object of cache.list()) index.put(keyOf(object), object)
    },
  }
}

/** Indexes the keys of children by their parent. */
function createParentIndex<T extends ApiObject>(parentOf: (object: Readonly<T>) => string | undefined) {
  const parents = new Map<string, string>()
  const children = new Map<string, Set<string>>()
  const remove = (key: string): void => {
    const parent = parents.get(key)
    if (parent === undefined) return
    const siblings = children.get(parent)
    siblings?.delete(key)
    if (siblings?.size === 0) children.delete(parent)
    parents.delete(key)
  }
  return {
    keys: (uid: string): string[] => [...(children.get(uid) ?? [])],
    put: (key: string, object: Readonly<T> | undefined): void => {
      const parent = object && parentOf(object)
      if (parents.get(key) === parent) return
      remove(key)
      if (parent === undefined) return
      parents.set(key, parent)
      children.set(parent, (children.get(parent) ?? new Set()).add(key))
    },
    clear: () => {
      parents.clear()
      children.clear()
    },
  }
}
