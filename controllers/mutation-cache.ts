/**
 * Objects as new as this process can know them: what the informer has, or the answer to our own write while its event is
 * on the way. Without the second half a controller could make a second child before it sees that it has made one.
 */
import type { ApiObject } from '../crds/kind.ts'
import type { Clock } from '../lib/clock.ts'
import { keyOf, versionOf } from '../lib/informer.ts'

interface Cache<T> {
  get(key: string): Readonly<T> | undefined
  list(): Readonly<T>[]
}

/** Keys are those of the informer: `name`, or `namespace/name`. */
export interface MutationCache<T extends ApiObject> {
  get(key: string): Readonly<T> | undefined
  childrenOf(uid: string): Readonly<T>[]
  /** Whether the informer is behind what was written, for so long as that is worth believing. */
  isBehind(uid: string): boolean
  learn(object: Readonly<T>): void
  /** The informer has news of this key. */
  changed(key: string): void
  /** Begins anew with what the informer has. */
  reset(): void
}

/** An event that did not come by then has passed before the answer did: the object is gone again. */
export const MUTATION_TTL_MS = 5_000

/** `parentOf` gives the uid of the object whose child it is. */
export function createMutationCache<T extends ApiObject>(
  cache: Cache<T>,
  parentOf: (object: Readonly<T>) => string | undefined,
  clock: Clock,
): MutationCache<T> {
  const learned = new Map<string, { readonly object: Readonly<T>; readonly untilMs: number }>()
  const families = createFamilies(parentOf)
  const get = (key: string): Readonly<T> | undefined => {
    const cached = cache.get(key)
    const own = learned.get(key)
    if (own === undefined) return cached
    const isNewer = cached === undefined || versionOf(own.object) > versionOf(cached)
    if (isNewer && clock.monotonicMs() < own.untilMs) return own.object
    learned.delete(key)
    families.put(key, cached)
    return cached
  }
  return {
    get,
    childrenOf: (uid) => {
      const objects = families.of(uid).flatMap((key) => get(key) ?? [])
      return objects.filter((object) => parentOf(object) === uid)
    },
    isBehind: (uid) => families.of(uid).some((key) => learned.has(key)),
    learn: (object) => {
      const key = keyOf(object)
      const cached = cache.get(key)
      if (cached !== undefined && versionOf(cached) >= versionOf(object)) return
      learned.set(key, { object, untilMs: clock.monotonicMs() + MUTATION_TTL_MS })
      families.put(key, object)
    },
    changed: (key) => {
      // Gone from the informer is gone: it would not have shown it otherwise.
      if (cache.get(key) === undefined) learned.delete(key)
      families.put(key, get(key))
    },
    reset: () => {
      learned.clear()
      families.clear()
      for (const object of cache.list()) families.put(keyOf(object), object)
    },
  }
}

/** Keys of children by their parent's uid. */
function createFamilies<T extends ApiObject>(parentOf: (object: Readonly<T>) => string | undefined) {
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
    of: (uid: string): string[] => [...(children.get(uid) ?? [])],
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
