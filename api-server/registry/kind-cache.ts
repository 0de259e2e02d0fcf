/**
 * The watch cache of one kind: current entries in order, the recent changes, and the watchers.
 * Everything here is synchronous; the feed applies changes in revision order.
 */
import { isDeepStrictEqual } from 'node:util'
import type { ApiObject, Kind, Structure } from '../../crds/kind/kind.ts'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { binarySearch } from '../../lib/util/binary-search.ts'
import { Change, WatcherIndex } from './changes.ts'
import {
  createEncoding,
  createEntryFactory,
  type Entry,
  extractManagedFields,
  extractStamp,
  storedVersion,
  textWithoutManagedFields,
} from './entry.ts'
import { selectablePaths } from './selectors.ts'
import { projectBytes, ViewEntry } from './view-entry.ts'

/** Per kind. A watch that resumes from an older version reads the store's history. */
const MAX_RING_BYTES = 4 * 1024 * 1024
const MAX_RING_CHANGES = 10_000

export class KindCache {
  readonly kind: Kind
  readonly entries = new SortedEntries()
  #watchers: WatcherIndex
  readonly encoding
  readonly #makeEntry
  readonly #project: ((source: Entry) => Entry) | undefined
  readonly #underlying: KindCache | undefined
  #ring: Change[] = []
  #ringBytes = 0
  /** Every change after this version is in the ring. */
  #ringStart = 0n

  /** A view shares the entries of `underlying`, the cache of its stored kind, if that is updated first. */
  constructor(kind: Kind, underlying?: KindCache) {
    const { view } = kind
    this.kind = kind
    this.encoding = createEncoding(view?.of ?? kind)
    this.#makeEntry = createEntryFactory(kind)
    this.#project = view && (({ key, bytes, version }) => this.#makeEntry(key, projectBytes(view, bytes), version))
    this.#underlying = underlying
    this.#watchers = new WatcherIndex(kind)
  }

  get watchers(): WatcherIndex {
    return this.#watchers
  }

  /**
   * Takes over the watchers of `before` after a CRD change. If the selectable fields or the conversion strategy
   * differ, the watches are closed instead, and clients resume from their last resourceVersion.
   */
  takeOverFrom(before: KindCache): this {
    const traits = (kind: Kind) => [selectablePaths(kind), kind.needsWebhook]
    if (isDeepStrictEqual(traits(before.kind), traits(this.kind))) this.#watchers = before.#watchers
    else before.#watchers.end()
    return this
  }

  /** Starts over from a list taken at `version`. */
  reset(version: bigint): void {
    this.#ring = []
    this.#ringBytes = 0
    this.#ringStart = version
  }

  /**
   * Adopts the state of `fresh` at `version` after changes were missed. Client watches are closed, so that clients
   * relist. In-process watchers are level-triggered and get one change per object that differs.
   */
  replaceWith(fresh: KindCache, version: bigint): void {
    this.#watchers.end()
    for (const previous of [...this.entries.from('')])
      if (fresh.entries.get(previous.key) === undefined) {
        this.entries.delete(previous.key)
        this.#watchers.deliver(new Change(version, undefined, previous))
      }
    for (const entry of fresh.entries.from('')) {
      const previous = this.entries.get(entry.key)
      if (previous?.version === entry.version) continue
      this.entries.set(entry)
      this.#watchers.deliver(new Change(entry.version, entry, previous))
    }
    this.reset(version)
  }

  load(key: string, stored: Uint8Array, version: bigint): void {
    this.entries.set(this.entry(key, stored, version))
  }

  entry(key: string, stored: Uint8Array, version: bigint): Entry {
    const shared = this.#underlying?.entries.get(key)
    const entry = shared?.version === version ? shared : this.#storedEntry(key, stored, version)
    return this.#project ? new ViewEntry(entry, this.#project) : entry
  }

  #storedEntry(key: string, stored: Uint8Array, version: bigint): Entry {
    const bytes = this.encoding.render(stored, version)
    const { structure, needsWebhook } = this.kind
    const storedAs = needsWebhook ? storedVersion(stored) : undefined
    const stamp = extractStamp(stored)
    if (storedAs !== undefined && storedAs !== this.kind.apiVersion)
      return this.#makeEntry(key, bytes, version, storedAs, stamp)
    const served = structure ? this.#asStructured(structure, bytes, version) : bytes
    return this.#makeEntry(key, served, version, undefined, stamp)
  }

  /** The entry for `object`, which a webhook converted from the version that `from` is stored in. */
  convertedEntry(from: Entry, object: ApiObject): Entry {
    this.kind.structure?.prune(object)
    this.kind.structure?.fillDefaults(object)
    return this.#makeEntry(from.key, this.encoding.render(this.encoding.encode(object), from.version), from.version)
  }

  /** Prunes and defaults the object according to the current CRD schema. */
  #asStructured(structure: Structure, bytes: Buffer, version: bigint): Buffer {
    const text = textWithoutManagedFields(bytes)
    const object = parseJson(text) as ApiObject
    structure.prune(object)
    structure.fillDefaults(object)
    if (toJson(object) === text) return bytes
    const managedFields = extractManagedFields(bytes)
    if (managedFields !== undefined) object.metadata.managedFields = managedFields
    return this.encoding.render(this.encoding.encode(object), version)
  }

  put(key: string, stored: Uint8Array, version: bigint): void {
    const entry = this.entry(key, stored, version)
    this.#publish(new Change(version, entry, this.entries.set(entry)))
  }

  remove(key: string, version: bigint): void {
    const previous = this.entries.get(key)
    if (previous === undefined) return
    this.entries.delete(key)
    this.#publish(new Change(version, undefined, previous))
  }

  /** Changes after `version`, oldest first; undefined if the ring no longer contains them all. */
  since(version: bigint): readonly Change[] | undefined {
    if (version < this.#ringStart) return undefined
    let first = this.#ring.length
    while (first > 0 && (this.#ring[first - 1]?.version ?? 0n) > version) first--
    return this.#ring.slice(first)
  }

  /** Changes up to this version are no longer in the ring. */
  get oldestVersion(): bigint {
    return this.#ringStart
  }

  #publish(change: Change): void {
    this.#ring.push(change)
    this.#ringBytes += change.sizeBytes
    // Drops the older half at once, so that the amortized cost per event is constant.
    if (this.#ringBytes > MAX_RING_BYTES || this.#ring.length > MAX_RING_CHANGES) this.#drop(this.#ring.length >> 1)
    this.#watchers.deliver(change)
  }

  /** Drops the changes up to `version` from the ring. */
  expireChanges(version: bigint): void {
    this.#drop(this.#ring.findLastIndex((change) => change.version <= version) + 1)
  }

  #drop(count: number): void {
    const dropped = this.#ring.splice(0, count)
    for (const change of dropped) this.#ringBytes -= change.sizeBytes
    this.#ringStart = dropped.at(-1)?.version ?? this.#ringStart
  }
}

const LEAF_SIZE = 128

export class SortedEntries {
  readonly #byKey = new Map<string, Entry>()
  #leaves: Entry[][] = []

  get size(): number {
    return this.#byKey.size
  }

  get(key: string): Entry | undefined {
    return this.#byKey.get(key)
  }

  /** Returns the replaced entry. */
  set(entry: Entry): Entry | undefined {
    const previous = this.#byKey.get(entry.key)
    this.#byKey.set(entry.key, entry)
    const leafAt = this.#leafOf(entry.key)
    const leaf = this.#leaves[leafAt]
    if (leaf === undefined) this.#leaves.push([entry])
    else {
      leaf.splice(positionIn(leaf, entry.key), previous ? 1 : 0, entry)
      if (leaf.length > LEAF_SIZE)
        this.#leaves.splice(leafAt, 1, leaf.slice(0, LEAF_SIZE / 2), leaf.slice(LEAF_SIZE / 2))
    }
    return previous
  }

  delete(key: string): void {
    if (!this.#byKey.delete(key)) return
    const leafAt = this.#leafOf(key)
    const leaf = this.#leaves[leafAt]
    if (leaf === undefined) return
    leaf.splice(positionIn(leaf, key), 1)
    if (leaf.length === 0) this.#leaves.splice(leafAt, 1)
  }

  /** Entries from `start` (inclusive) on whose keys begin with `prefix`, in order. */
  *from(start: string, prefix = ''): Generator<Entry> {
    const first = start < prefix ? prefix : start
    for (let at = this.#leafOf(first); at < this.#leaves.length; at++)
      for (const entry of this.#leaves[at] ?? []) {
        if (entry.key < first) continue
        if (!entry.key.startsWith(prefix)) return
        yield entry
      }
  }

  /** The last leaf whose first key is not above `key`. */
  #leafOf(key: string): number {
    let low = 0
    let high = this.#leaves.length - 1
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if ((this.#leaves[middle]?.[0]?.key ?? '') <= key) low = middle
      else high = middle - 1
    }
    return low
  }
}

function positionIn(leaf: readonly Entry[], key: string): number {
  return binarySearch(leaf.length, (at) => (leaf[at]?.key ?? '') < key)
}
