/**
 * The garbage collector deletes objects whose owners are all gone, performs foreground and orphan deletions, and
 * removes dangling owner references (docs/design/controllers.md). It finds resources through discovery and reads only
 * metadata.
 *
 * All pending work is recorded in owner references and finalizers, so a restart loses nothing.
 */
import type { OwnerReference } from '../../crds/kind/kind.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { MetadataClient, Resource } from '../../lib/client/client.ts'
import {
  type Controller,
  type ControllerDeps,
  createController,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import type { Subject } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { createGraph, FOREGROUND, type Graph, groupOf, type Item, idOf, isAwaitingCollection, ORPHAN } from './graph.ts'
import { createKinds, type Kinds, type SharedInformers } from './kinds.ts'
import { type Action, type Observed, type OwnerState, plan } from './plan.ts'

export interface GarbageCollectorOptions extends ControllerDeps {
  readonly client: { readonly metadata: MetadataClient }
  readonly informers?: SharedInformers
}

const WORKERS = 16
const RETRY = { firstMs: 10, maxMs: 10_000 }

/** Must be started by the leader. Its watches run only while it does. */
export function createGarbageCollector(options: GarbageCollectorOptions): Runnable {
  const { log, clock = systemClock } = options
  const { metadata: client } = options.client
  const graph = createGraph({
    changed: (id) => collector.enqueue(id),
    invalidated: (uid) => owners.invalidate(uid),
    deleted: (uid, id) => owners.markAbsent(uid, id),
  })
  const enqueueAll = () => {
    for (const { id } of graph.items()) collector.enqueue(id)
  }
  const kinds = createKinds({ client, informers: options.informers, graph, onChange: enqueueAll, log, clock })
  const onInvalidReference = (item: Item, reference: OwnerReference) => recordInvalidReference(options, item, reference)
  const owners = createOwners({
    client,
    graph,
    informers: options.informers,
    resolve: kinds.resolve,
    onInvalidReference,
  })
  const reconcile = createReconcile({ client, graph, owners, kinds, clock })
  const objectOf = (id: string): Subject | undefined => {
    const item = graph.get(id)
    // An Event about an Event could fail in the same way and loop forever.
    return item && item.resource.kind !== 'Event' ? subjectOf(item) : undefined
  }
  const settings = { workers: WORKERS, backoff: RETRY, warnings: { events: options.events, objectOf } }
  const collector: Controller = createController({ name: 'garbage-collector', reconcile, log, clock, ...settings })
  return group('garbage-collector', [collector, kinds])
}

function subjectOf({ resource, name, namespace, uid }: Item): Subject {
  const apiVersion = resource.group === '' ? resource.version : `${resource.group}/${resource.version}`
  return { apiVersion, kind: resource.kind, metadata: { name, uid, ...(namespace && { namespace }) } }
}

/** Uses the same message as Kubernetes. */
function recordInvalidReference({ events }: GarbageCollectorOptions, item: Item, reference: OwnerReference): void {
  const { namespace = '' } = item
  const owner = `[${reference.apiVersion}/${reference.kind}, namespace: ${namespace}, name: ${reference.name}, uid: ${reference.uid}]`
  const message = `ownerRef ${owner} does not exist in namespace ${JSON.stringify(namespace)}`
  events.record(subjectOf(item), { type: 'Warning', reason: 'OwnerRefInvalidNamespace', message })
}

interface ReconcileDeps {
  readonly client: Client
  readonly graph: Pick<Graph, 'get' | 'dependentsOf'>
  readonly owners: Pick<Owners, 'state'>
  readonly kinds: Pick<Kinds, 'isComplete'>
  readonly clock: Clock
}

const WRITES_AT_ONCE = 16
const REQUEUE_AFTER_MS = 50

/** The request's name is an item's id. */
function createReconcile(deps: ReconcileDeps): Reconcile {
  const { client, graph, clock } = deps
  const hasSettled = createSettling(clock)
  return async ({ name }, { signal, log }) => {
    const item = graph.get(name)
    const observed = item && (await observe(deps, item, signal))
    if (!hasSettled(name, observed)) return { requeueAfterMs: REQUEUE_AFTER_MS }
    if (observed === undefined) return DONE
    if (needsEveryKind(observed) && !deps.kinds.isComplete()) return { requeueAfterMs: REQUEUE_AFTER_MS }
    await forEachConcurrently(plan(observed), WRITES_AT_ONCE, async (action) => {
      await apply(client, action, signal)
      const { id, uid } = action.item
      log.info({ do: action.do, item: id, uid, reason: action.reason }, 'action applied')
    })
    return DONE
  }
}

async function observe({ graph, owners }: ReconcileDeps, item: Item, signal: AbortSignal): Promise<Observed> {
  const ownersToCheck = item.deleting ? [] : item.owners
  const states = await Promise.all(ownersToCheck.map((reference) => owners.state(item, reference, signal)))
  // Read the dependents after the requests, to include those that were observed in the meantime.
  return { item, owners: states, dependents: dependentsOf(graph.dependentsOf(item.uid), item) }
}

/** Ignores self-references and references from other namespaces, which must not block the owner's deletion. */
function dependentsOf(items: readonly Item[], owner: Item): Observed['dependents'] {
  return items.flatMap((item) => {
    const isElsewhere = owner.namespace !== undefined && item.namespace !== owner.namespace
    const reference = item.owners.find((one) => one.uid === owner.uid)
    return reference === undefined || isElsewhere || item.uid === owner.uid ? [] : [{ item, reference }]
  })
}

/**
 * Caches whether each owner exists, until a watch event invalidates the entry. An owner is absent only if the server
 * reports its deletion, or returns NotFound for its name or an object with a different uid.
 */
interface Owners {
  state(item: Item, reference: OwnerReference, signal: AbortSignal): Promise<OwnerState>
  /** Invalidates the owner's entry. */
  invalidate(uid: string): void
  markAbsent(uid: string, id: string): void
}

interface OwnersOptions {
  readonly client: Pick<MetadataClient, 'get' | 'list'>
  readonly graph: Pick<Graph, 'get'>
  readonly informers: SharedInformers | undefined
  /** Returns the kind's resource, if the server serves it. */
  readonly resolve: (group: string, kind: string) => Resource | undefined
  /** Reports an invalid reference: to another namespace, or from a cluster-scoped object to a namespaced one. */
  readonly onInvalidReference: (item: Item, reference: OwnerReference) => void
}

function createOwners({ client, graph, informers, resolve, onInvalidReference }: OwnersOptions): Owners {
  /** By uid, then by resource, namespace and name. */
  const known = new Map<string, Map<string, Promise<OwnerState>>>()

  const queryOwner = async (resource: Resource, item: Item, reference: OwnerReference, signal: AbortSignal) => {
    const place = resource.scope === 'Cluster' || item.namespace === undefined ? {} : { namespace: item.namespace }
    const state = await fetchOwnerState(client, resource, reference, { ...place, signal })
    if (
      state === 'absent' &&
      'namespace' in place &&
      (await existsInOtherNamespace(client, resource, reference, signal))
    )
      onInvalidReference(item, reference)
    return state
  }
  return {
    state: (item, reference, signal) => {
      const resource = resolve(groupOf(reference.apiVersion), reference.kind)
      if (resource === undefined) return Promise.resolve('unknown')
      if (resource.scope === 'Namespaced' && item.namespace === undefined) {
        onInvalidReference(item, reference)
        return Promise.resolve('unknown')
      }
      const namespace = resource.scope === 'Cluster' ? '' : (item.namespace ?? '')
      const place = idOf(resource, { namespace, name: reference.name })
      const watched = graph.get(place)
      if (watched?.uid === reference.uid && !watched.deleting) return Promise.resolve('solid')
      const key = namespace === '' ? reference.name : `${namespace}/${reference.name}`
      const cached = informers?.get(`${resource.group}/${resource.plural}`)?.get(key)?.metadata
      if (cached?.uid === reference.uid && !cached.deletionTimestamp) return Promise.resolve('solid')
      const places = known.get(reference.uid) ?? new Map<string, Promise<OwnerState>>()
      const answer = places.get(place) ?? queryOwner(resource, item, reference, signal)
      places.set(place, answer)
      known.set(reference.uid, places)
      answer.catch(() => places.get(place) === answer && places.delete(place))
      return answer
    },
    invalidate: (uid) => void known.delete(uid),
    markAbsent: (uid, id) => void known.set(uid, new Map([[id, Promise.resolve('absent')]])),
  }
}

async function fetchOwnerState(
  client: OwnersOptions['client'],
  resource: Resource,
  { name, uid }: OwnerReference,
  place: { readonly namespace?: string; readonly signal: AbortSignal },
): Promise<OwnerState> {
  try {
    const { metadata } = await client.get(resource, name, place)
    if (metadata.uid !== uid) return 'absent'
    const { deletionTimestamp, finalizers = [] } = metadata
    const held = isAwaitingCollection({ deleting: typeof deletionTimestamp === 'string', finalizers })
    return held && finalizers.includes(FOREGROUND) ? 'waiting' : 'solid'
  } catch (error) {
    if (isMissing(error, name)) return 'absent'
    throw error
  }
}

/** Any other 404 may mean that the resource is temporarily not served. */
function isMissing(error: unknown, name: string): boolean {
  if (!isApiError(error, 404) || error.reason !== 'NotFound') return false
  return (error.status as { details?: { name?: unknown } }).details?.name === name
}

async function existsInOtherNamespace(
  client: OwnersOptions['client'],
  resource: Resource,
  { name, uid }: OwnerReference,
  signal: AbortSignal,
): Promise<boolean> {
  const fieldSelector = `metadata.name=${name}`
  const { items } = await client.list(resource, { fieldSelector, signal, transform: (object) => object })
  return items.some(({ metadata }) => metadata.uid === uid)
}

/** Whether a dependent that has not been listed yet could change the decision. */
function needsEveryKind({ item, owners }: Observed): boolean {
  return isAwaitingCollection(item) || owners.includes('waiting')
}

/**
 * Watches of different kinds are not ordered, so an existing dependent may be observed after its owner's deletion. It
 * would then be deleted instead of orphaned, so the orphan finalizer is removed only after this long without
 * dependents.
 */
const QUIET_MS = 250

function createSettling(clock: Clock) {
  const quietSince = new Map<string, number>()
  return (id: string, observed: Observed | undefined): boolean => {
    if (!observed?.item.deleting || !observed.item.finalizers.includes(ORPHAN) || observed.dependents.length > 0) {
      quietSince.delete(id)
      return true
    }
    const since = quietSince.get(id) ?? clock.monotonicMs()
    quietSince.set(id, since)
    return clock.monotonicMs() - since >= QUIET_MS
  }
}

export type Client = Pick<MetadataClient, 'patch' | 'delete'>

/** Writes are conditional on uid and version and reject with ApiError 409 on a mismatch. A 404 counts as success. */
export async function apply(client: Client, action: Action, signal: AbortSignal): Promise<void> {
  await perform(client, action, signal).catch(ignoreApiError(404))
}

async function perform(client: Client, action: Action, signal: AbortSignal): Promise<void> {
  if (action.do === 'delete') return remove(client, action, signal)
  const { item } = action
  const change =
    action.do === 'release'
      ? { ownerReferences: orNull(action.owners) }
      : { finalizers: orNull(item.finalizers.filter((one) => one !== action.finalizer)) }
  await patch(client, action, change, signal)
}

async function remove(client: Client, action: Extract<Action, { do: 'delete' }>, signal: AbortSignal): Promise<void> {
  const { item, propagation, unblock } = action
  const { resource, name, uid } = item
  let resourceVersion: string | undefined = item.version
  if (unblock) {
    const ownerReferences = item.owners.map((reference) => ({ ...reference, blockOwnerDeletion: false }))
    resourceVersion = await patch(client, action, { ownerReferences }, signal)
  }
  await client.delete(resource, name, {
    ...within(item.namespace),
    uid,
    ...(resourceVersion && { resourceVersion }),
    propagationPolicy: propagation,
    signal,
  })
}

/** Returns the new version. */
async function patch(
  client: Client,
  { item }: Action,
  change: Record<string, unknown>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { resource, name, uid, version } = item
  const metadata = { uid, resourceVersion: version, ...change }
  const after = await client.patch(resource, name, { ...within(item.namespace), metadata, signal })
  return after.metadata.resourceVersion
}

function within(namespace: string | undefined): { readonly namespace?: string } {
  return namespace === undefined ? {} : { namespace }
}

/** In a merge patch, null removes the field. */
function orNull<T>(list: readonly T[]): readonly T[] | null {
  return list.length === 0 ? null : list
}
