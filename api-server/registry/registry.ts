/**
 * The registry implements the API verbs for all kinds on one store. It is independent of HTTP; kind-specific behavior
 * is declared in crds/.
 *
 * A write reads the current object from the cache, computes and validates the next one, commits it with a compare on
 * the revision it read, and waits until the cache reflects it. A failed compare is retried unless the caller specified
 * a resourceVersion.
 */

import { randomUUID } from 'node:crypto'
import { CustomResourceDefinition } from '../../crds/index.ts'
import type { ApiObject, Change, Kind } from '../../crds/kind/kind.ts'
import { DEFAULT_SERVICE_RANGE, type ServiceRange } from '../../crds/subnet/service-range.ts'
import { snapshotBytes } from '../store/snapshot/file.ts'
import type { Compare, Operation, Store, Transaction, Writes } from '../store/store.ts'
import {
  type AdmissionPlugin,
  type AdmissionTarget,
  admitWrite,
  type Commit,
  createAdmission,
  rejection,
  selectPlugins,
} from './admission.ts'
import { allocate, releaseAllocations } from './allocation.ts'
import { markClaimedVolume } from './claims-in-use.ts'
import { commitTransaction } from './commit.ts'
import { Conversion, contentVersion, isInStorageVersion, needsConversion } from './conversion.ts'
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
  createEncoding,
  type Entry,
  managedFieldsOf,
  type ObjectLocation,
  objectOf,
  parseWithLazyManagedFields,
  storeKey,
  withManagedFieldsFrom,
  withStamp,
} from './entry.ts'
import { alreadyExists, conflict, definitionTerminating, noSuchPath, notFound } from './errors.ts'
import { CacheSync, type Feed } from './feed.ts'
import { HistoryRecorder, NOT_RECORDED, type Recording } from './history/recorder.ts'
import { KeyedQueue } from './keyed-queue.ts'
import { APPLY_OWNERSHIP, recordOwnership, takeManagedFields } from './managed-fields/ownership.ts'
import { checkObjectSize } from './object-size.ts'
import { isNoOp, prepareCreate, prepareUpdate, type Subresource, updateGeneration } from './prepare.ts'
import { resolveReferences } from './related-objects.ts'
import { checkRevert } from './revert-check.ts'
import { createThroughView, deleteThroughView, hasView, isView, updateThroughView } from './view-writes.ts'
import { WriteBatcher } from './write-batcher.ts'
import type { DeleteOptions, WriteObserver, WriteOptions, WriteResult } from './writes.ts'

export type { ObjectLocation }

/** Attempts for an unconditional write before it fails with a conflict. */
const MAX_ATTEMPTS = 16
/** Writes that call a webhook are not serialized, so they also race with each other. */
const MAX_UNQUEUED_ATTEMPTS = 64

export class Registry {
  readonly feed: Feed
  readonly store: Store
  readonly cacheSync: CacheSync
  readonly conversion: Conversion
  readonly history: HistoryRecorder
  writeObserver: WriteObserver | undefined
  /** Set at startup, before the first write of a Service. */
  serviceRange: ServiceRange = DEFAULT_SERVICE_RANGE
  plugins: readonly AdmissionPlugin[] = []
  readonly #queue = new KeyedQueue()
  readonly #writes: Writes

  constructor(store: Store, feed: Feed) {
    this.store = store
    this.feed = feed
    this.cacheSync = new CacheSync(store, feed)
    this.conversion = new Conversion(feed)
    this.#writes = store.shared ? new WriteBatcher(store) : store
    this.history = new HistoryRecorder(this.#writes, feed)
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
    const stamp = { uid: randomUUID(), now: new Date() }
    const submittedFields = takeManagedFields(input.metadata)
    const prepare = async (object: ApiObject) => {
      prepareCreate(kind, object, stamp)
      const refusal = kind.resolveRelated && (await resolveReferences(this, kind, namespace, object))
      if (refusal !== undefined) throw rejection(kind, object, refusal)
      if (options.author) kind.recordCreator?.(object, options.author)
      return object
    }
    await prepare(input)
    const target: AdmissionTarget = { operation: 'CREATE', kind, namespace, name: undefined, options }
    const admission = createAdmission(selectPlugins(this.plugins, target), target, { previous: undefined, prepare })
    const { object, warnings } = await admitWrite(admission, target, input, undefined)
    const place = { kind, namespace, name: object.metadata.name }
    if (this.find(place)) await this.#rejectExisting(place)
    const write = {
      kind,
      before: undefined,
      after: object,
      storedFields: () => undefined,
      submittedFields,
      now: stamp.now,
    }
    recordOwnership(options.ownership, write, false)
    if (options.dryRun) {
      const allocated = await allocate(this, place, object)
      await admission?.commit(object, DRY_RUN)
      return { warnings, ...this.#render(place, this.#encode(kind, allocated.object), undefined) }
    }
    return this.#serialize(place, NO_PLUGINS, async () => {
      if (this.find(place)) throw alreadyExists(kind, place.name)
      const allocated = await allocate(this, place, object)
      const stored = this.#encode(kind, allocated.object)
      checkObjectSize(stored)
      const value = needsConversion(kind) ? await this.#toStorage(kind, allocated.object) : stored
      const compare = [...definitionGuard(this.feed, kind), ...allocated.compare]
      const commit = this.#committer(place, value, 0n, this.history.created(place, object, options), {
        ...allocated,
        compare,
      })
      const version = await (admission ? admission.commit(object, commit) : commit())
      if (version === null) return undefined
      this.#notify(options, write)
      return { warnings, ...this.#written(place, stored, version) }
    })
  }

  /** Throws 409, unless another server has just deleted the object. */
  async #rejectExisting(place: ObjectLocation): Promise<void> {
    await this.cacheSync.ensure()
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
    const { kind, namespace, name } = place
    const target = { operation: 'UPDATE', kind, namespace, name, part: subresource, options } as const
    const plugins = selectPlugins(this.plugins, target)
    return this.#serialize(place, plugins, () => this.#tryUpdate(target, change, plugins))
  }

  /**
   * Serializes writes per object and retries `attempt` while it returns undefined, after a race with another writer. A
   * write that waits for a webhook bypasses the queue, where it would delay the others, such as a machine's heartbeat.
   */
  #serialize(
    place: ObjectLocation,
    plugins: readonly AdmissionPlugin[],
    attempt: () => Promise<WriteResult | undefined>,
  ): Promise<WriteResult> {
    const { kind, namespace, name } = place
    const isRemote = plugins.some((plugin) => plugin.isRemote)
    const run = async () => {
      for (let attemptsLeft = isRemote ? MAX_UNQUEUED_ATTEMPTS : MAX_ATTEMPTS; attemptsLeft > 0; attemptsLeft--) {
        const written = await this.cacheSync.retryIfBehind(attempt, () => this.find(place)?.version)
        if (written !== undefined) return written
      }
      throw conflict(kind, name)
    }
    return isRemote ? run() : this.#queue.run(storeKey(kind, namespace, name), run)
  }

  /** Returns undefined after a conflict, once the cache has the newer version. */
  async #tryUpdate(
    place: AdmissionTarget & ObjectLocation & { readonly part: Subresource },
    change: (current: ApiObject) => ApiObject,
    plugins: readonly AdmissionPlugin[],
  ): Promise<WriteResult | undefined> {
    const { kind, name, part: subresource, options } = place
    const cached = this.get(place)
    const entry = cached.storedAs === undefined ? cached : await this.conversion.entry(kind, cached)
    const current = objectOf(entry)
    options.guard?.(current)
    const changed = change(parseWithLazyManagedFields(entry, current))
    const expected = changed.metadata.resourceVersion
    if (expected && expected !== String(entry.version)) throw conflict(kind, name)
    const submittedFields = takeManagedFields(changed.metadata)
    const prepare = (object: ApiObject) => prepareUpdate(kind, current, object, subresource)
    const storedFields = () => managedFieldsOf(entry)
    const managedFields = { stored: storedFields, applied: appliedFields(options, submittedFields) }
    const admission = createAdmission(plugins, place, { previous: current, managedFields, prepare })
    const { object, warnings } = await admitWrite(admission, place, prepare(changed), current)
    if (subresource === undefined) updateGeneration(kind, current, object, options.viaSubresource)
    const write = { kind, before: current, after: object, storedFields, submittedFields, now: new Date() }
    const isUnchanged = recordOwnership(options.ownership, write, isNoOp(current, object))
    const allocated = await allocate(this, place, isUnchanged ? withManagedFieldsFrom(entry, object) : object, current)
    // Rewriting an unchanged object is how clients migrate it to a new storage version.
    if (isUnchanged && allocated.isUnchanged && isInStorageVersion(kind, cached))
      return this.#confirmNoOp(place, cached, { bytes: entry.bytes, name, warnings })
    options.guard?.(current, object)
    const stored = this.#encode(kind, allocated.object)
    if (isReadyForRemoval(object)) {
      const isRemoved = await this.#finish(place, entry, NOT_RECORDED, options.dryRun)
      if (isRemoved) this.#notify(options, write)
      return isRemoved ? { warnings, isRemoved, ...this.#render(place, stored, entry.version) } : undefined
    }
    const removesFinalizer = finalizerCount(object) < finalizerCount(current)
    checkObjectSize(stored, { before: entry.bytes, isStatus: subresource === 'status', removesFinalizer })
    const value = needsConversion(kind) ? await this.#toStorage(kind, allocated.object) : stored
    const recording = this.history.updated(place, cached, current, allocated.object, options)
    const commit = options.dryRun ? DRY_RUN : this.#committer(place, value, entry.version, recording, allocated)
    const version = await (admission ? admission.commit(object, commit) : commit())
    if (options.dryRun) {
      await checkRevert(plugins, place, current, allocated.object)
      return { warnings, ...this.#render(place, stored, entry.version) }
    }
    if (version === null) {
      // If only the history log has changed, the next attempt succeeds.
      if (expected && !recording.replaced) throw conflict(kind, name)
      return undefined
    }
    this.#notify(options, write)
    return { warnings, ...this.#written(place, stored, version) }
  }

  /** Deletes the object, or marks it as terminating if a finalizer or grace period applies. Marking is idempotent. */
  async delete(place: ObjectLocation, options: DeleteOptions = {}): Promise<WriteResult> {
    if (isView(place)) return deleteThroughView(this, place, options)
    const target: AdmissionTarget = { operation: 'DELETE', ...place, options }
    const plugins = selectPlugins(this.plugins, target)
    return this.#serialize(place, plugins, async () => {
      const entry = this.get(place)
      const object = objectOf(entry)
      // A deletion changes only metadata, so it works without the conversion webhook.
      if (entry.storedAs !== undefined) object.apiVersion = entry.storedAs
      options.guard?.(object)
      checkPreconditions(place.kind, object, options.preconditions)
      const admission = createAdmission(plugins, target, { previous: object })
      if (admission) await admission.run('validateDelete', object)
      if (!options.dryRun) await markClaimedVolume(this, place.kind, object)
      const graceSeconds = resolveGracePeriod(place.kind, object, options.graceSeconds)
      let amended = options.amend?.(object) ?? object
      for (const plugin of plugins) amended = plugin.amendDeletion?.(amended) ?? amended
      const finalizers = finalizersFor(place.kind, amended, options.propagation)
      const marked = markForDeletion(place.kind, amended, { graceSeconds, finalizers, now: new Date() })
      const recording = this.history.deleted(place, entry, object, options)
      const written = await (graceSeconds > 0 || hasFinalizers(marked ?? object)
        ? this.#markDeleted(place, entry, marked, recording, options)
        : this.#remove(place, entry, recording, options))
      if (written) this.#notify(options, { kind: place.kind, before: object, after: undefined })
      return written && admission ? { ...written, warnings: admission.warnings } : written
    })
  }

  async #remove(place: ObjectLocation, entry: Entry, recording: Recording, { dryRun }: DeleteOptions) {
    const isRemoved = await this.#finish(place, entry, recording, dryRun)
    return isRemoved ? { bytes: entry.bytes, name: place.name, warnings: [], isRemoved: true } : undefined
  }

  /** `marked` is undefined if the object is already terminating. */
  async #markDeleted(
    place: ObjectLocation,
    entry: Entry,
    marked: ApiObject | undefined,
    recording: Recording,
    { dryRun }: DeleteOptions,
  ): Promise<WriteResult | undefined> {
    const { kind, name } = place
    const apiVersion = contentVersion(kind, entry)
    const { encode, render } = apiVersion
      ? createEncoding({ ...kind, apiVersion, storedAs: apiVersion })
      : this.feed.cache(kind).encoding
    const stored = encode(marked ?? objectOf(entry), entry)
    if (!marked) return this.#confirmNoOp(place, entry, { warnings: [], name, bytes: render(stored, entry.version) })
    const version = dryRun ? entry.version : await this.#committer(place, stored, entry.version, recording)()
    return version === null ? undefined : { warnings: [], name, bytes: render(stored, version) }
  }

  /** A write that changes nothing commits no compare, so this returns undefined if the cached object was stale. */
  async #confirmNoOp(place: ObjectLocation, { version }: Entry, result: WriteResult): Promise<WriteResult | undefined> {
    await this.cacheSync.ensure()
    return this.find(place)?.version === version ? result : undefined
  }

  /** Removes the key. Returns false if the object was modified concurrently. */
  async #finish(place: ObjectLocation, entry: Entry, recording: Recording, dryRun = false): Promise<boolean> {
    if (dryRun) return true
    const key = storeKey(place.kind, place.namespace, place.name)
    const extra = await releaseAllocations(this, place, entry)
    const compare = [{ key, modified: entry.version }, ...extra.compare]
    return (await this.#txn(compare, [{ do: 'delete', key }, ...extra.operations], recording)) !== null
  }

  /** Streams a point-in-time backup. The caller must start reading immediately. */
  async backup(): Promise<AsyncIterable<Buffer>> {
    return snapshotBytes(await this.store.readAll())
  }

  #notify({ author, dryRun }: Pick<WriteOptions, 'author' | 'dryRun'>, change: Change): void {
    if (author && !dryRun) this.writeObserver?.(author, change)
  }

  #encode(kind: Kind, object: ApiObject): Buffer {
    return this.feed.cache(kind).encoding.encode(object)
  }

  async #toStorage(kind: Kind, object: ApiObject): Promise<Buffer> {
    const value = this.#encode(kind, await this.conversion.toStorage(kind, object))
    checkObjectSize(value)
    return value
  }

  /** The response to a committed write. Reuses the cache's buffer if it is still current. */
  #written(place: ObjectLocation, stored: Buffer, version: bigint): { bytes: Buffer; name: string } {
    const entry = this.find(place)
    const isCurrent = entry?.version === version && entry.storedAs === undefined
    return isCurrent ? { bytes: entry.bytes, name: place.name } : this.#render(place, stored, version)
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

  #committer(
    place: ObjectLocation,
    stored: Buffer,
    expected: bigint,
    recording: Recording,
    own: Transaction = EMPTY_TRANSACTION,
  ): Commit {
    const key = storeKey(place.kind, place.namespace, place.name)
    const value = withStamp(stored, recording.stamp)
    return (extra = EMPTY_TRANSACTION) =>
      this.#txn(
        [{ key, modified: expected }, ...own.compare, ...extra.compare],
        [{ do: 'put', key, value }, ...own.operations, ...extra.operations],
        recording,
      )
  }

  #txn(compare: readonly Compare[], operations: readonly Operation[], { replaced }: Recording): Promise<bigint | null> {
    const write = { compare, operations }
    return replaced ? this.history.commit(write, replaced) : commitTransaction(this.#writes, this.feed, write)
  }
}

function finalizerCount({ metadata }: ApiObject): number {
  return metadata.finalizers?.length ?? 0
}

function appliedFields({ ownership }: WriteOptions, submittedFields: unknown): unknown {
  return ownership === APPLY_OWNERSHIP ? submittedFields : undefined
}

const DEFINITION = CustomResourceDefinition as Kind
const NO_PLUGINS: readonly AdmissionPlugin[] = []
const DRY_RUN: Commit = async () => 0n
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
