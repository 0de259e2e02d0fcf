/** One request's view of the fleet. Every read goes through it, so the checks see only what the caller may read. */

import { EVENT_NAMESPACE, MACHINE_LEASES } from '../../crds/group.ts'
import { Event, Lease, Namespace } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import type { ObjectQuery, ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import type { Arrival } from '../registry/heartbeat-times.ts'
import { byHealthPrecheck, byWarningTarget, labelGroups, NO_NAMESPACE } from './indexers.ts'
import { forEachYielding, type Indexer, type Indexes, type ObjectIndex } from './object-index.ts'
import { type CanRead, type Handle, type ObjectSource, objectKey } from './source.ts'

export type PartialObject = Pick<ApiObject, 'apiVersion' | 'kind' | 'metadata'>

export interface SharedState {
  readonly source: ObjectSource
  readonly indexes: Indexes
  readonly parsed: WeakMap<Handle, ApiObject>
}

/** An entry of `managedFields`: the last time that one client changed the object or a subresource. */
export interface Write {
  readonly time?: string
  readonly subresource?: string
}

export class View {
  readonly now: Date
  /** Undefined in a report about the whole fleet, which needs no explanations. */
  readonly query: ObjectQuery | undefined
  readonly #shared: SharedState
  readonly #canRead: CanRead
  readonly #memo = new Map<string, unknown>()

  constructor(shared: SharedState, canRead: CanRead, now: Date, query?: ObjectQuery) {
    this.#shared = shared
    this.#canRead = canRead
    this.now = now
    this.query = query
  }

  /** The same objects at another time, without explanations. */
  at(time: Date): View {
    return new View(this.#shared, this.#canRead, time)
  }

  /** The same objects without permission checks. Report only conclusions that every user may know. */
  unrestricted(): View {
    return new View(this.#shared, () => true, this.now)
  }

  /** Empty if a client has cleared the object's `managedFields`. */
  listWrites({ apiVersion, kind, metadata }: PartialObject): readonly Write[] {
    const { source } = this.#shared
    const type = this.findKind({ kind, group: apiVersion.split('/').at(-2) ?? '' })
    const handle = type && source.find(type, objectKey(metadata.namespace, metadata.name))
    return ((handle && source.readManagedFields(handle)) ?? []) as readonly Write[]
  }

  /** The last heartbeat of a machine, which the caller must be allowed to see. */
  findHeartbeat(machineName: string): (Arrival & { readonly lease: Readonly<Lease> }) | undefined {
    const { source } = this.#shared
    const handle = source.find(Lease, objectKey(MACHINE_LEASES, machineName))
    const arrival = handle && source.findHeartbeatArrival?.(handle)
    return handle && arrival && { ...arrival, lease: this.#parse(handle) as Lease }
  }

  /** Computes a value once per request. */
  memoize<T>(key: string, compute: () => T): T {
    if (!this.#memo.has(key)) this.#memo.set(key, compute())
    return this.#memo.get(key) as T
  }

  /** False for a missing or invalid time. */
  isOlderThan(time: string | null | undefined, ageMs: number): boolean {
    return this.now.getTime() - Date.parse(time ?? '') > ageMs
  }

  /** Without a group, prefers the kind that is served first. */
  findKind({ kind, group }: Pick<ObjectRef, 'kind' | 'group'>): Kind | undefined {
    return this.memoize(`kind ${kind} ${group}`, () =>
      this.#shared.source.kinds().find((each) => each.kind === kind && (group === undefined || each.group === group)),
    )
  }

  /** All kinds but Events, which are many and have no health. */
  storedKinds(): readonly Kind[] {
    return this.memoize('stored kinds', () => this.#shared.source.storedKinds().filter(({ key }) => key !== Event.key))
  }

  canList(kind: Kind, namespace?: string): boolean {
    return (
      this.memoize(`may ${kind.key}`, () => this.#canRead(kind)) ||
      (namespace !== undefined && this.memoize(`may ${kind.key} ${namespace}`, () => this.#canRead(kind, namespace)))
    )
  }

  canGet(kind: Kind, namespace: string | undefined, name: string): boolean {
    return this.canList(kind, namespace) || this.#canRead(kind, namespace, name)
  }

  /** Undefined if the object is missing or hidden. */
  get<T = ApiObject>(kind: Kind, namespace: string | undefined, name: string): Readonly<T> | undefined {
    return this.canGet(kind, namespace, name) ? this.#read<T>(kind, [objectKey(namespace, name)])[0] : undefined
  }

  listHandles(kind: Kind, namespace?: string): Handle[] {
    const { source } = this.#shared
    if (this.canList(kind, namespace)) return [...source.list(kind, namespace)]
    if (namespace !== undefined || kind.scope !== 'Namespaced') return []
    const allowed = [...source.list(Namespace)].filter(({ name }) => this.canList(kind, name))
    return allowed.flatMap(({ name }) => [...source.list(kind, name)])
  }

  count(kind: Kind): number {
    return this.canList(kind) ? this.#shared.source.count(kind) : this.listHandles(kind).length
  }

  /** Keeps the parsed objects, so use it only for kinds with few objects, or with a limit. */
  list<T = ApiObject>(kind: Kind, namespace?: string, limit?: number): readonly Readonly<T>[] {
    return this.memoize(`list ${kind.key} ${namespace} ${limit}`, () =>
      this.listHandles(kind, namespace)
        .slice(0, limit)
        .map((handle) => this.#parse(handle) as T),
    )
  }

  /** Parses all objects of a kind without keeping them. */
  async scan<T>(kind: Kind): Promise<Readonly<T>[]> {
    const objects: T[] = []
    await forEachYielding(this.listHandles(kind), (handle) => void objects.push(this.#shared.source.read(handle) as T))
    return objects
  }

  /** Not filtered by permission: check `canList` before reporting anything from it. */
  index(kind: Kind, indexer: Indexer, namespace?: string): Promise<ObjectIndex> {
    const key = `index ${kind.key} ${indexer.name} ${namespace}`
    return this.memoize(key, () => this.#shared.indexes.get(kind, indexer, namespace))
  }

  async listGroup<T>(kind: Kind, indexer: Indexer, listGroup: string, namespace?: string): Promise<Readonly<T>[]> {
    return this.#readListable(kind, (await this.index(kind, indexer, namespace)).keys(listGroup))
  }

  /** The objects in all of the selector's label groups. An empty selector matches nothing. */
  async select<T>(
    kind: Kind,
    indexer: Indexer,
    selector: Readonly<Record<string, string>>,
    namespace?: string,
  ): Promise<Readonly<T>[]> {
    if (!this.canList(kind, namespace)) return []
    const index = await this.index(kind, indexer, namespace)
    const [smallest = [], ...others] = labelGroups(selector)
      .map((listGroup) => index.keys(listGroup))
      .sort((a, b) => a.size - b.size)
    return this.#read(kind, [...smallest].filter((key) => others.every((keys) => keys.has(key))).sort())
  }

  /** The objects that may be unhealthy, in one namespace or in all. */
  async listCandidates<T = ApiObject>(kind: Kind, namespace?: string): Promise<Readonly<T>[]> {
    const index = await this.index(kind, byHealthPrecheck)
    const groups = kind.scope !== 'Namespaced' ? [NO_NAMESPACE] : namespace ? [namespace] : [...index.groups.keys()]
    const found: Readonly<T>[] = []
    const keys = groups.flatMap((listGroup) => [...index.keys(listGroup)]).sort()
    await forEachYielding(keys, (key) => void found.push(...this.#readListable<T>(kind, [key])))
    return found
  }

  /** The message of the object's latest Warning Event that `accept` takes. */
  async findLatestWarning(
    { metadata }: PartialObject,
    accept: (event: Readonly<Event>) => boolean,
  ): Promise<string | undefined> {
    const namespace = metadata.namespace ?? EVENT_NAMESPACE
    const events = await this.listGroup<Event>(Event, byWarningTarget, metadata.uid ?? '', namespace)
    const timeOf = (event: Readonly<Event>) => Date.parse(event.lastTimestamp ?? event.eventTime ?? '') || 0
    return events
      .filter(accept)
      .sort((a, b) => timeOf(a) - timeOf(b))
      .at(-1)?.message
  }

  #readListable<T>(kind: Kind, keys: Iterable<string>): Readonly<T>[] {
    const isListable = (key: string) =>
      this.canList(kind, kind.scope === 'Namespaced' ? key.slice(0, key.indexOf('/')) : undefined)
    return this.#read(kind, [...keys].filter(isListable))
  }

  #read<T>(kind: Kind, keys: readonly string[]): Readonly<T>[] {
    return keys.flatMap((key) => {
      const handle = this.#shared.source.find(kind, key)
      return handle ? [this.#parse(handle) as T] : []
    })
  }

  #parse(handle: Handle): ApiObject {
    const { parsed, source } = this.#shared
    const object = parsed.get(handle) ?? source.read(handle)
    parsed.set(handle, object)
    return object
  }
}
