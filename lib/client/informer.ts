/**
 * A list-and-watch cache of one kind. Handlers receive keys and read the current object with `get`. Survives server
 * restarts without losing or duplicating changes.
 *
 * client-node's informer is not used: it stops permanently at the first error, sleeps up to 30 s after a clean close,
 * and leaks a watch if stopped during a list.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import type { ApiObject, Kind, ObjectOf } from '../../crds/kind/kind.ts'
import { type BackoffOptions, createBackoff } from '../async/backoff.ts'
import type { Runnable } from '../controller/runnable.ts'
import { type Clock, sleep, systemClock } from '../time/clock.ts'
import { isApiError } from './api-error.ts'
import type { ApiReader, List, ListOptions } from './client.ts'
import { createObjectIndex, type IndexFunction, type ObjectIndex } from './object-index.ts'
import type { WatchEvent, WatchOptions } from './watch.ts'

export interface InformerOptions<K extends Kind> {
  readonly client: ApiReader
  readonly kind: K
  readonly log: Logger
  readonly namespace?: string
  readonly fieldSelector?: string
  readonly labelSelector?: string
  /** The same as a first `subscribe`. */
  readonly onChange?: (key: string) => void
  /** Called after each complete list, which follows a start, a long outage or a restore of the server. */
  readonly onList?: () => void
  readonly clock?: Clock
  readonly backoff?: BackoffOptions
  /** Idle time, without even a bookmark, after which the watch is reopened. */
  readonly silenceMs?: number
}

/** `previous` is the object before the change, or undefined if it is new. */
export type ChangeHandler<T> = (key: string, previous?: Readonly<T>) => void

export interface Informer<T> extends Runnable {
  /** Resolves after the first complete list. */
  readonly ready: Promise<void>
  /** Key: `name`, or `namespace/name` for namespaced kinds. */
  get(key: string): Readonly<T> | undefined
  list(): Readonly<T>[]
  /**
   * Indexed lookup of the objects that `groupOf` maps to `group`. The index is built on first use and keyed by the
   * function, so always pass the same one.
   */
  inGroup(groupOf: IndexFunction<T>, group: string): Readonly<T>[]
  /** The index behind `inGroup`: the keys in each group that has any. Do not keep it across an `await`. */
  groups(groupOf: IndexFunction<T>): ObjectIndex['groups']
  /** `onChange` receives the key of each changed object and must only enqueue. Its errors are logged, never fatal. */
  subscribe(onChange: ChangeHandler<T>): () => void
  /** Monotonic time of the last contact with the server; -Infinity before the first. */
  lastContact(): number
}

const BACKOFF: BackoffOptions = { firstMs: 100, maxMs: 3_000, jitter: 0.5 }
/** A watch that lasted this long resets the backoff, however it ended. */
const BACKOFF_RESET_MS = 5_000

export function createInformer<K extends Kind>(options: InformerOptions<K>): Informer<ObjectOf<K>> {
  const { kind, log, clock = systemClock } = options
  const cache = createObjectCache(log)
  if (options.onChange) cache.subscribe(options.onChange)
  let lastContactMs = Number.NEGATIVE_INFINITY
  let markReady = (): void => {}
  const ready = new Promise<void>((resolve) => {
    markReady = resolve
  })
  const contact = (): void => {
    lastContactMs = clock.monotonicMs()
  }
  const follow = createReflector(sourceOf(options), options, { cache, contact, markReady, clock })
  return {
    name: `informer ${kind.plural}`,
    ready,
    start: follow,
    get: (key) => cache.get(key) as unknown as ObjectOf<K> | undefined,
    list: () => cache.list() as unknown as ObjectOf<K>[],
    inGroup: (groupOf, group) => cache.inGroup(groupOf as unknown as IndexFunction, group) as unknown as ObjectOf<K>[],
    groups: (groupOf) => cache.groups(groupOf as unknown as IndexFunction),
    subscribe: (onChange) => cache.subscribe(onChange as ChangeHandler<unknown>),
    lastContact: () => lastContactMs,
  }
}

function sourceOf<K extends Kind>(options: InformerOptions<K>): Source {
  const { client, kind } = options
  const selection = selectionOf(options)
  return {
    name: kind.plural,
    list: async (signal) => (await client.list(kind, { ...selection, signal })) as unknown as List<ApiObject>,
    watch: (watch) => client.watch(kind, { ...selection, ...watch }),
  }
}

export interface Source {
  /** For the log. */
  readonly name: string
  list(signal: AbortSignal): Promise<List<ApiObject>>
  watch(options: WatchOptions): Promise<void>
}

export interface ReflectorParts {
  readonly cache: Pick<ObjectCache, 'replace' | 'put' | 'remove'>
  readonly contact: () => void
  readonly markReady: () => void
  readonly clock: Clock
}

/** The list-and-watch loop. Retries all errors until `signal` aborts. */
export function createReflector(
  source: Source,
  options: Pick<InformerOptions<Kind>, 'log' | 'backoff' | 'silenceMs' | 'onList'>,
  { cache, contact, markReady, clock }: ReflectorParts,
) {
  const backoff = createBackoff(options.backoff ?? BACKOFF)
  let version: string | undefined

  const relist = async (signal: AbortSignal): Promise<string> => {
    const { items, metadata } = await source.list(signal)
    contact()
    cache.replace(items)
    markReady()
    options.onList?.()
    return metadata.resourceVersion
  }
  const onEvent = ({ type, object }: WatchEvent): void => {
    backoff.reset()
    version = object.metadata.resourceVersion
    if (type === 'DELETED') cache.remove(object)
    else if (type !== 'BOOKMARK') cache.put(object)
    contact()
  }
  const followOnce = async (signal: AbortSignal): Promise<void> => {
    version ??= await relist(signal)
    const startedMs = clock.monotonicMs()
    const silence = options.silenceMs === undefined ? {} : { silenceMs: options.silenceMs }
    try {
      await source.watch({ ...silence, resourceVersion: version, onEvent, onOpen: contact, signal })
    } finally {
      if (clock.monotonicMs() - startedMs > BACKOFF_RESET_MS) backoff.reset()
    }
  }
  return async (signal: AbortSignal): Promise<void> => {
    do {
      try {
        await followOnce(signal)
      } catch (error) {
        if (signal.aborted) return
        if (cannotResume(error)) version = undefined
        options.log.debug({ kind: source.name, err: error }, 'watch ended')
      }
    } while (await sleep(clock, backoff.nextMs(), signal))
  }
}

function selectionOf({ namespace, fieldSelector, labelSelector }: ListOptions): ListOptions {
  return {
    ...(namespace === undefined ? {} : { namespace }),
    ...(fieldSelector === undefined ? {} : { fieldSelector }),
    ...(labelSelector === undefined ? {} : { labelSelector }),
  }
}

/** Whether the resource version is expired or unknown to the server, which requires a relist. */
function cannotResume(error: unknown): boolean {
  return isApiError(error) && !isApiError(error, 401, 403, 429, 500, 502, 503)
}

/** An informer's objects by key, with change subscriptions. */
export interface ObjectCache {
  get(key: string): ApiObject | undefined
  list(): ApiObject[]
  inGroup(groupOf: IndexFunction, group: string): ApiObject[]
  groups(groupOf: IndexFunction): ObjectIndex['groups']
  put(object: ApiObject): void
  remove(object: ApiObject): void
  /**
   * Replaces the contents and notifies of added, changed and removed keys. An unchanged object keeps its identity,
   * which subscribers such as the scheduler compare.
   */
  replace(objects: readonly ApiObject[]): void
  subscribe(onChange: ChangeHandler<ApiObject>): () => void
}

/** Resource versions are decimal here and in Kubernetes. Anything else sorts as oldest, so that the cache wins. */
export function versionOf({ metadata }: Pick<ApiObject, 'metadata'>): bigint {
  const text = metadata.resourceVersion ?? ''
  return /^\d+$/.test(text) ? BigInt(text) : -1n
}

export function keyOf({ metadata }: Pick<ApiObject, 'metadata'>): string {
  return metadata.namespace === undefined ? metadata.name : `${metadata.namespace}/${metadata.name}`
}

/** A grouping function for `inGroup`. */
export function namespaceOf({ metadata }: Pick<ApiObject, 'metadata'>): string | undefined {
  return metadata.namespace
}

/**
 * Narrows a subscription to the changes that alter `view` of an object. An absent object's view is undefined, so a view
 * can return undefined for objects that are irrelevant.
 */
export function distinctChanges<T>(
  source: Pick<Informer<T>, 'get' | 'subscribe'>,
  view: (object: Readonly<T>) => unknown,
): Pick<Informer<T>, 'subscribe'> {
  return {
    subscribe: (onChange) =>
      source.subscribe((key, previous) => {
        const current = source.get(key)
        if (!isDeepStrictEqual(previous && view(previous), current && view(current))) onChange(key, previous)
      }),
  }
}

/** Narrows a subscription to objects that satisfy `isRelevant` before or after the change. */
export function filterSubscription<T>(
  source: Pick<Informer<T>, 'get' | 'subscribe'>,
  isRelevant: (object: Readonly<T>) => boolean,
): Pick<Informer<T>, 'subscribe'> {
  return {
    subscribe: (onChange) =>
      source.subscribe((key, previous) => {
        const current = source.get(key)
        if ((previous && isRelevant(previous)) || (current && isRelevant(current))) onChange(key, previous)
      }),
  }
}

export function createObjectCache(log: Logger): ObjectCache {
  let objects = new Map<string, ApiObject>()
  const handlers = new Set<ChangeHandler<ApiObject>>()
  const indexes = new Map<IndexFunction, ObjectIndex>()

  const indexBy = (groupOf: IndexFunction): ObjectIndex => {
    const index = createObjectIndex(groupOf, objects)
    indexes.set(groupOf, index)
    return index
  }
  const groups = (groupOf: IndexFunction) => (indexes.get(groupOf) ?? indexBy(groupOf)).groups
  const set = (key: string, object: ApiObject | undefined): void => {
    const previous = objects.get(key)
    for (const index of indexes.values()) index.change(key, previous, object)
    if (object) objects.set(key, stripManagedFields(object))
    else objects.delete(key)
    notify(key, previous)
  }
  const notify = (key: string, previous: ApiObject | undefined): void => {
    for (const handler of handlers) {
      try {
        handler(key, previous)
      } catch (error) {
        log.error({ key, err: error }, 'change handler failed')
      }
    }
  }
  return {
    get: (key) => objects.get(key),
    list: () => [...objects.values()],
    inGroup: (groupOf, group) => [...(groups(groupOf).get(group) ?? [])].flatMap((key) => objects.get(key) ?? []),
    groups,
    put: (object) => {
      const key = keyOf(object)
      if (!isSame(objects.get(key), object)) set(key, object)
    },
    remove: (object) => {
      const key = keyOf(object)
      if (objects.has(key)) set(key, undefined)
    },
    replace: (list) => {
      const before = objects
      objects = new Map()
      for (const listed of list.map(stripManagedFields)) {
        const key = keyOf(listed)
        const known = before.get(key)
        const isUnchanged = known !== undefined && isSame(known, listed) && isDeepStrictEqual(known, listed)
        objects.set(key, isUnchanged ? known : listed)
      }
      // Rebuilt on next use.
      indexes.clear()
      for (const [key, previous] of before) if (!objects.has(key)) notify(key, previous)
      for (const [key, object] of objects) if (before.get(key) !== object) notify(key, before.get(key))
    },
    subscribe: (onChange) => {
      handlers.add(onChange)
      return () => handlers.delete(onChange)
    },
  }
}

/** Drops managedFields in place. No controller needs them, and they often make up most of an object. */
export function stripManagedFields<T extends ApiObject>(object: T): T {
  if (object.metadata.managedFields === undefined) return object
  // `delete` would turn the metadata into a hash table, which is larger and slower.
  const { managedFields: _, ...metadata } = object.metadata
  return Object.assign(object, { metadata })
}

function isSame(a: ApiObject | undefined, b: ApiObject): boolean {
  return a?.metadata.resourceVersion !== undefined && a.metadata.resourceVersion === b.metadata.resourceVersion
}
