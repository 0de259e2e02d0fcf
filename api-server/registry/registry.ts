/**
 * The registry implements the API verbs for all kinds on one store. It is independent of HTTP; kind-specific behavior
 * is declared in crds/.
 *
 * A write reads the current object from the cache, computes and validates the next one, commits it with a compare on
 * the revision it read, and waits until the cache reflects it. A failed compare is retried unless the caller specified
 * a resourceVersion.
 */
import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { CustomResourceDefinition } from '../../crds/index.ts'
import type { ApiObject, Change, Kind } from '../../crds/kind/kind.ts'
import { snapshotBytes } from '../store/snapshot/file.ts'
import { type Compare, MAX_OPERATIONS, type Operation, type Store, type Transaction } from '../store/store.ts'
import { type AdmissionPlugin, type AdmittedWrite, createAdmission, rejection } from './admission.ts'
import { allocate, releaseAllocations } from './allocation.ts'
import {
  checkPreconditions,
  finalizersFor,
  hasFinalizers,
  isDeleting,
  isReadyForRemoval,
  markForDeletion,
  resolveGracePeriod,
} from './deletion.ts'
import {
  type Entry,
  managedFieldsOf,
  type ObjectLocation,
  objectOf,
  parseWithLazyManagedFields,
  storeKey,
  withManagedFieldsFrom,
} from './entry.ts'
import { alreadyExists, conflict, definitionTerminating, noSuchPath, notFound, unavailable } from './errors.ts'
import { CacheSync, type Feed } from './feed.ts'
import { KeyedQueue } from './keyed-queue.ts'
import { AS_APPLIED, recordOwnership, takeManagedFields } from './managed-fields/ownership.ts'
import { checkObjectSize } from './object-size.ts'
import { isNoOp, prepareCreate, prepareUpdate, type Subresource, updateGeneration } from './prepare.ts'
import { resolveReferences } from './related-objects.ts'
import { type Admitted, admit } from './validate.ts'
import { createThroughView, deleteThroughView, hasView, isView, updateThroughView } from './view-writes.ts'
import type { DeleteOptions, WriteObserver, WriteOptions, WriteResult } from './writes.ts'

export type { ObjectLocation }

/** Attempts for an unconditional write before it fails with a conflict. */
const MAX_ATTEMPTS = 16

export class Registry {
  readonly feed: Feed
  readonly store: Store
  readonly fresh: CacheSync
  witness: WriteObserver | undefined
  plugins: readonly AdmissionPlugin[] = []
  readonly #queue = new KeyedQueue()

  constructor(store: Store, feed: Feed) {
    this.store = store
    this.feed = feed
    this.fresh = new CacheSync(store, feed)
  }

  find({ kind, namespace, name }: ObjectLocation): Entry | undefined {
    return this.feed.cache(kind).entries.get(`${namespace ?? '-'}/${name}`)
  }

  get(place: ObjectLocation): Entry {
    const entry = this.find(place)
    if (entry === undefined) throw notFound(place.kind, place.name)
    return entry
  }

  async create(
    kind: Kind,
    namespace: string | undefined,
    input: ApiObject,
    options: WriteOptions = {},
  ): Promise<WriteResult> {
    if (hasView(kind)) return createThroughView(this, kind, namespace, input, options)
    const now = new Date()
    const given = takeManagedFields(input.metadata)
    prepareCreate(kind, input, { uid: randomUUID(), now })
    const refusal = kind.join && (await resolveReferences(this, kind, namespace, input))
    if (refusal !== undefined) throw rejection(kind, input, refusal)
    if (options.author) kind.authored?.(input, options.author)
    const { object, warnings } = await this.#admit({ kind, namespace, previous: undefined }, input, options)
    const place = { kind, namespace, name: object.metadata.name }
    if (this.find(place)) await this.#rejectExisting(place)
    recordOwnership(
      options.ownership,
      { kind, before: undefined, after: object, held: () => undefined, given, now },
      false,
    )
    if (options.dryRun) {
      const given = await allocate(this, place, object)
      return { warnings, ...this.#render(place, this.#encode(kind, given.object), undefined) }
    }
    return this.#serialize(place, async () => {
      if (this.find(place)) throw alreadyExists(kind, place.name)
      const given = await allocate(this, place, object)
      const stored = this.#encode(kind, given.object)
      checkObjectSize(stored)
      const compare = [...definitionGuard(this.feed, kind), ...given.compare]
      const version = await this.#commit(place, stored, 0n, { ...given, compare })
      if (version === null) return undefined
      this.#notify(options, { kind, before: undefined, after: object })
      return { warnings, ...this.#written(place, stored, version) }
    })
  }

  /** Validates a create or an update of the spec, between the mutating and the validating admission plugins. */
  async #admit(write: AdmittedWrite, input: ApiObject, options: WriteOptions): Promise<Admitted> {
    const { kind, previous } = write
    const admission = createAdmission(this.plugins, write, options)
    if (admission) await admission.run('mutate', input)
    const { object, warnings } = admit(kind, input, options.asNew ? undefined : previous, options)
    if (previous === undefined) options.guard?.(object, object)
    if (admission) await admission.run('validate', object)
    return { object, warnings: [...(admission?.warnings ?? []), ...warnings, ...(kind.warn?.(object, previous) ?? [])] }
  }

  /** Throws 409, unless another server has just deleted the object. */
  async #rejectExisting(place: ObjectLocation): Promise<void> {
    await this.fresh.ensure()
    const existing = this.find(place)
    if (existing) throw alreadyExists(place.kind, place.name, isDeleting(existing))
  }

  /** Writes the result of `change`, which may run several times and must not retain its argument. */
  async update(
    place: ObjectLocation,
    change: (current: ApiObject) => ApiObject,
    subresource: Subresource,
    options: WriteOptions = {},
  ): Promise<WriteResult> {
    if (isView(place)) return updateThroughView(this, place, change, options)
    return this.#serialize(place, () => this.#tryUpdate(place, change, subresource, options))
  }

  /**
   * Serializes writes per object and retries `attempt` while it returns undefined, after a race with another server.
   */
  #serialize(place: ObjectLocation, attempt: () => Promise<WriteResult | undefined>): Promise<WriteResult> {
    const { kind, namespace, name } = place
    return this.#queue.take(storeKey(kind, namespace, name), async () => {
      for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
        const written = await this.fresh.retryIfBehind(attempt)
        if (written !== undefined) return written
      }
      throw conflict(kind, name)
    })
  }

  /** Returns undefined after a conflict, once the cache has the newer version. */
  async #tryUpdate(
    place: ObjectLocation,
    change: (current: ApiObject) => ApiObject,
    subresource: Subresource,
    options: WriteOptions,
  ): Promise<WriteResult | undefined> {
    const { kind, namespace, name } = place
    const entry = this.get(place)
    const current = objectOf(entry)
    options.guard?.(current)
    const changed = change(parseWithLazyManagedFields(entry))
    const expected = changed.metadata.resourceVersion
    if (expected && expected !== String(entry.version)) throw conflict(kind, name)
    const given = takeManagedFields(changed.metadata)
    const prepared = prepareUpdate(kind, current, changed, subresource)
    const held = () => managedFieldsOf(entry)
    const managedFields = { stored: held, applied: appliedFields(options, given) }
    const { object, warnings } =
      subresource === undefined
        ? await this.#admit({ kind, namespace, previous: current, managedFields }, prepared, options)
        : admit(kind, prepared, options.asNew ? undefined : current, options)
    if (subresource === undefined) updateGeneration(kind, current, object)
    const write = { kind, before: current, after: object, held, given, now: new Date() }
    const isSame = recordOwnership(options.ownership, write, isNoOp(current, object))
    const allocated = await allocate(this, place, isSame ? withManagedFieldsFrom(entry, object) : object, current)
    if (isSame && allocated.isWhole) return { bytes: entry.bytes, name, warnings }
    options.guard?.(current, object)
    const stored = this.#encode(kind, allocated.object)
    if (isReadyForRemoval(object)) {
      const isRemoved = await this.#finish(place, entry, options.dryRun)
      if (isRemoved) this.#notify(options, write)
      return isRemoved ? { warnings, gone: isRemoved, ...this.#render(place, stored, entry.version) } : undefined
    }
    const removesFinalizer = (object.metadata.finalizers?.length ?? 0) < (current.metadata.finalizers?.length ?? 0)
    checkObjectSize(stored, { before: entry.bytes, isStatus: subresource === 'status', removesFinalizer })
    if (options.dryRun) return { warnings, ...this.#render(place, stored, entry.version) }
    const version = await this.#commit(place, stored, entry.version, allocated)
    if (version === null) {
      if (expected) throw conflict(kind, name)
      return undefined
    }
    this.#notify(options, write)
    return { warnings, ...this.#written(place, stored, version) }
  }

  /**
   * Deletes the object, or marks it as terminating if a finalizer or grace period applies. Repeating that is not an
   * error.
   */
  async delete(place: ObjectLocation, options: DeleteOptions = {}): Promise<WriteResult> {
    if (isView(place)) return deleteThroughView(this, place, options)
    return this.#serialize(place, async () => {
      const entry = this.get(place)
      const object = objectOf(entry)
      options.guard?.(object)
      checkPreconditions(place.kind, object, options.preconditions)
      const admission = createAdmission(this.plugins, { ...place, previous: object }, options)
      if (admission) await admission.run('validateDelete', object)
      const graceSeconds = resolveGracePeriod(place.kind, object, options.graceSeconds)
      const finalizers = finalizersFor(place.kind, object, options.propagation)
      const marked = markForDeletion(place.kind, object, { graceSeconds, finalizers, now: new Date() })
      const written = await (graceSeconds > 0 || hasFinalizers(marked ?? object)
        ? this.#markDeleted(place, entry, marked, options)
        : this.#remove(place, entry, options))
      if (written) this.#notify(options, { kind: place.kind, before: object, after: undefined })
      return written && admission ? { ...written, warnings: admission.warnings } : written
    })
  }

  async #remove(place: ObjectLocation, entry: Entry, { dryRun }: DeleteOptions): Promise<WriteResult | undefined> {
    const isRemoved = await this.#finish(place, entry, dryRun)
    return isRemoved ? { bytes: entry.bytes, name: place.name, warnings: [], gone: true } : undefined
  }

  /** `marked` is undefined if the object is already terminating. */
  async #markDeleted(
    place: ObjectLocation,
    entry: Entry,
    marked: ApiObject | undefined,
    { dryRun }: DeleteOptions,
  ): Promise<WriteResult | undefined> {
    if (marked === undefined) return { bytes: entry.bytes, name: place.name, warnings: [] }
    const stored = this.#encode(place.kind, withManagedFieldsFrom(entry, marked))
    const version = dryRun ? entry.version : await this.#commit(place, stored, entry.version)
    return version === null ? undefined : { warnings: [], ...this.#render(place, stored, version) }
  }

  /** Removes the key. Returns false if the object was modified concurrently. */
  async #finish(place: ObjectLocation, entry: Entry, dryRun: boolean | undefined): Promise<boolean> {
    if (dryRun) return true
    const key = storeKey(place.kind, place.namespace, place.name)
    const also = await releaseAllocations(this, place, objectOf(entry))
    const compare = [{ key, modified: entry.version }, ...also.compare]
    return (await this.#txn(compare, [{ do: 'delete', key }, ...also.operations])) !== null
  }

  /** Streams a point-in-time backup. The caller must start reading immediately. */
  async backup(): Promise<AsyncIterable<Buffer>> {
    return snapshotBytes(await this.store.everything())
  }

  #notify({ author, dryRun }: Pick<WriteOptions, 'author' | 'dryRun'>, change: Change): void {
    if (author && !dryRun) this.witness?.(author, change)
  }

  #encode(kind: Kind, object: ApiObject): Buffer {
    return this.feed.cache(kind).encoding.encode(object)
  }

  /** The response to a committed write. Reuses the cache's buffer if it is still current. */
  #written(place: ObjectLocation, stored: Buffer, version: bigint): { bytes: Buffer; name: string } {
    const entry = this.find(place)
    return entry?.version === version ? { bytes: entry.bytes, name: place.name } : this.#render(place, stored, version)
  }

  /** Renders `stored` for a response, without a resourceVersion if it has none yet. */
  #render(
    { kind, name }: ObjectLocation,
    stored: Buffer,
    version: bigint | undefined,
  ): { bytes: Buffer; name: string } {
    return {
      bytes: this.feed.cache(kind).encoding.render(stored, version),
      name,
    }
  }

  #commit(
    place: ObjectLocation,
    value: Buffer,
    expected: bigint,
    also: Transaction = EMPTY_TRANSACTION,
  ): Promise<bigint | null> {
    const key = storeKey(place.kind, place.namespace, place.name)
    return this.#txn([{ key, modified: expected }, ...also.compare], [{ do: 'put', key, value }, ...also.operations])
  }

  /**
   * Returns the new revision, or null if a compare failed. In both cases, waits until the caches reflect the outcome.
   */
  async #txn(compare: readonly Compare[], operations: readonly Operation[]): Promise<bigint | null> {
    if (operations.length > MAX_OPERATIONS)
      throw unavailable(`a write of ${operations.length} operations is more than one transaction holds`)
    const result = await this.store.txn({ compare, operations })
    if (result.ok) {
      try {
        await this.feed.reached(result.revision)
      } catch {
        // The write is committed even if the server stops before its caches reflect it.
      }
      return result.revision
    }
    const revisions = result.current.flatMap((current) => current?.modified ?? [])
    for (const revision of revisions) await this.feed.reached(revision)
    // The key was deleted concurrently; the feed applies that within this event loop iteration.
    if (revisions.length < compare.length) await nextTurn()
    return null
  }
}

function appliedFields({ ownership }: WriteOptions, given: unknown): unknown {
  return ownership === AS_APPLIED ? given : undefined
}

const DEFINITION = CustomResourceDefinition as Kind
const NO_COMPARES: readonly Compare[] = []
const EMPTY_TRANSACTION: Transaction = { compare: NO_COMPARES, operations: [] }

/** Throws 404 if the CRD is missing, 405 if it is terminating. */
export function definitionGuard(feed: Feed, { structure, group, plural }: Kind): readonly Compare[] {
  if (structure === undefined) return NO_COMPARES
  const entry = feed.cache(DEFINITION).entries.get(`-/${plural}.${group}`)
  if (entry === undefined) throw noSuchPath()
  if (isDeleting(entry)) throw definitionTerminating()
  return [{ key: storeKey(DEFINITION, undefined, entry.name), modified: entry.version }]
}
