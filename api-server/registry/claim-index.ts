/** Indexes the cached objects of a kind by the allocated values that they use, such as Service IPs. */
import { addToGroup, removeFromGroup } from '../../lib/client/object-index.ts'
import type { Entry } from './entry.ts'
import type { KindCache } from './kind-cache.ts'

/** The keys of the objects that use each value. Objects that an earlier release stored may share one. */
export type ClaimIndex = ReadonlyMap<string, ReadonlySet<string>>

const indexes = new WeakMap<KindCache, Map<object, ClaimIndex>>()

/**
 * The index is built on first use and then follows the cache. It is keyed by `rule`, which must determine `claimsOf`.
 */
export function claimIndexOf(
  cache: KindCache,
  rule: object,
  claimsOf: (entry: Entry) => readonly string[],
): ClaimIndex {
  const known = indexes.get(cache) ?? new Map<object, ClaimIndex>()
  const index = known.get(rule) ?? followClaims(cache, claimsOf)
  indexes.set(cache, known.set(rule, index))
  return index
}

function followClaims(cache: KindCache, claimsOf: (entry: Entry) => readonly string[]): ClaimIndex {
  const users = new Map<string, Set<string>>()
  const claimsByKey = new Map<string, readonly string[]>()
  const update = (key: string, entry: Entry | undefined): void => {
    for (const claim of claimsByKey.get(key) ?? []) removeFromGroup(users, claim, key)
    const claims = entry ? claimsOf(entry) : []
    for (const claim of claims) addToGroup(users, claim, key)
    if (claims.length > 0) claimsByKey.set(key, claims)
    else claimsByKey.delete(key)
  }
  for (const entry of cache.entries.from('')) update(entry.key, entry)
  cache.watchers.add({ deliver: ({ key, entry }) => update(key, entry) }, undefined)
  return users
}
