/**
 * Allocates values that must be unique within a kind, such as Service IPs. Each value is a store key (a claim) that
 * holds the owner's key. Claim and object are written in one transaction, so two servers never allocate the same value.
 * A claim is valid only while its owner exists and uses it, so claims that an earlier release leaked are free.
 */

import { isDeepStrictEqual } from 'node:util'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import type { ServiceRange } from '../../crds/subnet/service-range.ts'
import { addToGroup, removeFromGroup } from '../../lib/client/object-index.ts'
import type { Compare, Operation, Store, Transaction } from '../store/store.ts'
import { type Entry, type ObjectLocation, objectOf, storeKey } from './entry.ts'
import { conflict, invalid } from './errors.ts'
import type { Feed } from './feed.ts'
import type { KindCache } from './kind-cache.ts'
import { violationCauses } from './validate.ts'

export interface Allocation extends Transaction {
  readonly object: ApiObject
  /** True if nothing had to be allocated or claimed. */
  readonly isUnchanged: boolean
}

interface RegistryReader {
  readonly store: Pick<Store, 'get'>
  readonly feed: Feed
  readonly serviceRange: ServiceRange
  find(place: ObjectLocation): Entry | undefined
}

const EMPTY_TRANSACTION = { compare: [], operations: [] }
/** An attempt fails when another server claims the same value concurrently. */
const MAX_ATTEMPTS = 16

/**
 * Returns `wanted` with its allocations, and the operations to commit with it; writes nothing. `stored` is the current
 * object, whose claims exist unless `isClaimed` is false. Throws 422 if a requested value is already allocated.
 */
export async function allocate(
  registry: RegistryReader,
  place: ObjectLocation,
  wanted: ApiObject,
  stored?: ApiObject,
  isClaimed = true,
): Promise<Allocation> {
  const { kind } = place
  const { allocator } = kind
  if (allocator === undefined) return { object: wanted, isUnchanged: true, ...EMPTY_TRANSACTION }
  const own = stored === undefined ? [] : allocator.claims(stored)
  const refused = new Set<string>()
  const isTaken = (claim: string): boolean =>
    refused.has(claim) || (!own.includes(claim) && isUsedByOthers(registry, place, claim))
  for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
    const object = structuredClone(wanted)
    const violations = allocator.allocate(object, { isTaken, serviceRange: registry.serviceRange, random: Math.random })
    if (violations.length > 0) throw invalid(kind, place.name, violationCauses(kind, object, violations))
    const change = await planClaimChanges(registry, place, isClaimed ? own : [], allocator.claims(object))
    if (!('taken' in change))
      return { object, isUnchanged: change.operations.length === 0 && isDeepStrictEqual(object, wanted), ...change }
    for (const claim of change.taken) refused.add(claim)
  }
  throw conflict(kind, place.name)
}

/** The operations to commit together with the object's deletion. */
export async function releaseAllocations(
  registry: RegistryReader,
  place: ObjectLocation,
  entry: Entry,
): Promise<Transaction> {
  const { allocator } = place.kind
  if (allocator === undefined) return EMPTY_TRANSACTION
  const change = await planClaimChanges(registry, place, allocator.claims(objectOf(entry)), [])
  return 'taken' in change ? EMPTY_TRANSACTION : change
}

async function planClaimChanges(
  registry: RegistryReader,
  place: ObjectLocation,
  before: readonly string[],
  after: readonly string[],
): Promise<Transaction | { readonly taken: readonly string[] }> {
  const holder = storeKey(place.kind, place.namespace, place.name)
  const compare: Compare[] = []
  const operations: Operation[] = []
  const taken: string[] = []
  const check = async (claim: string, isWanted: boolean): Promise<void> => {
    const key = claimKey(place.kind, claim)
    const { kv } = await registry.store.get(key)
    const ownerKey = kv && Buffer.from(kv.value).toString()
    if (isWanted === (ownerKey === holder)) return
    if (isWanted && kv && (await stillHoldsClaim(registry, place.kind, ownerKey ?? '', claim, kv.modified)))
      taken.push(claim)
    else if (isWanted || ownerKey === holder) {
      compare.push({ key, modified: kv?.modified ?? 0n })
      operations.push(isWanted ? { do: 'put', key, value: Buffer.from(holder) } : { do: 'delete', key })
    }
  }
  const [gained, lost] = [after.filter((one) => !before.includes(one)), before.filter((one) => !after.includes(one))]
  await Promise.all([...gained.map((claim) => check(claim, true)), ...lost.map((claim) => check(claim, false))])
  return taken.length > 0 ? { taken } : { compare, operations }
}

/** `/claims/core/services/address/10.96.0.7`. */
function claimKey(kind: Kind, claim: string): string {
  return `/claims/${kind.group || 'core'}/${kind.plural}/${claim}`
}

async function stillHoldsClaim(
  registry: RegistryReader,
  kind: Kind,
  holder: string,
  claim: string,
  since: bigint,
): Promise<boolean> {
  await registry.feed.waitForRevision(since)
  const [name = '', namespace = ''] = holder.split('/').toReversed()
  const entry = registry.find({ kind, namespace, name })
  return entry !== undefined && claimsOf(kind, entry).includes(claim)
}

function claimsOf(kind: Kind, entry: Entry): readonly string[] {
  return kind.allocator?.claims(objectOf(entry)) ?? []
}

/** Whether any other object uses the value, according to this server's cache. */
function isUsedByOthers(registry: RegistryReader, place: ObjectLocation, claim: string): boolean {
  const { kind } = place
  const holders = claimIndexOf(registry.feed.cache(kind), kind, (entry) => claimsOf(kind, entry)).get(claim)
  if (holders && (holders.size > 1 || !holders.has(registry.find(place)?.key ?? ''))) return true
  return (kind.allocator?.consumers ?? []).some((user) => {
    const usedBy = (entry: Entry) => (entry.bytes.includes(user.jsonMarker) ? user.usedValues(objectOf(entry)) : [])
    return claim.startsWith(user.prefix) && claimIndexOf(registry.feed.cache(user.kind), user, usedBy).has(claim)
  })
}

/** The keys of the objects that use each value. Objects that an earlier release stored may share one. */
type ClaimIndex = ReadonlyMap<string, ReadonlySet<string>>

const indexes = new WeakMap<KindCache, Map<object, ClaimIndex>>()

/**
 * Indexes the cached objects of a kind by the allocated values that they use, such as Service IPs. The index is built
 * on first use and then follows the cache. It is keyed by `rule`, which must determine `claimsOf`.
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
