/**
 * The garbage collector: deletes what is left when all of its owners are gone, carries out deletions in the foreground
 * and without dependents, and takes dead references out of what has another owner (docs/decisions/0013). It knows no kinds: the
 * server says what there is, and metadata alone is read of it.
 *
 * It keeps nothing that a restart would lose: what is to be done is in the objects' owner references and finalizers.
 */
import type { Logger } from 'pino'
import type { OwnerReference } from '../../crds/kind.ts'
import { isApiError } from '../../lib/api-error.ts'
import type { MetadataClient, Resource } from '../../lib/client.ts'
import { type Clock, systemClock } from '../../lib/clock.ts'
import { type Controller, createController, DONE, forEachConcurrently, type Reconcile } from '../../lib/controller.ts'
import type { EventRecorder, Subject } from '../../lib/events.ts'
import { group, type Runnable } from '../../lib/runnable.ts'
import { createGraph, FOREGROUND, type Graph, groupOf, type Item, isHeld, ORPHAN } from './graph.ts'
import { createKinds, type Kinds } from './kinds.ts'
import { type Action, type Observed, type OwnerState, plan } from './plan.ts'

export interface GarbageCollectorOptions {
  readonly client: { readonly metadata: MetadataClient }
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 16
const RETRY = { firstMs: 10, maxMs: 10_000 }

/** To be started by the leader: it observes only while it acts. */
export function createGarbageCollector(options: GarbageCollectorOptions): Runnable {
  const { log, clock = systemClock } = options
  const { metadata: client } = options.client
  const graph = createGraph({ changed: (id) => collector.enqueue(id), doubted: (uid) => owners.doubt(uid) })
  const lookAtAll = () => {
    for (const { id } of graph.items()) collector.enqueue(id)
  }
  const kinds = createKinds({ client, graph, onChange: lookAtAll, log, clock })
  const misplaced = (item: Item, reference: OwnerReference) => tellMisplaced(options, item, reference)
  const owners = createOwners({ client, resolve: kinds.resolve, misplaced })
  const reconcile = createReconcile({ client, graph, owners, kinds, clock })
  const objectOf = (id: string): Subject | undefined => {
    const item = graph.get(id)
    // An Event about an Event could fail in the same way, without end.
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

/** In Kubernetes' words. */
function tellMisplaced({ events }: GarbageCollectorOptions, item: Item, reference: OwnerReference): void {
  const { namespace = '' } = item
  const owner = `[${reference.apiVersion}/${reference.kind}, namespace: ${namespace}, name: ${reference.name}, uid: ${reference.uid}]`
  const message = `ownerRef ${owner} does not exist in namespace ${JSON.stringify(namespace)}`
  events.record(subjectOf(item), { type: 'Warning', reason: 'OwnerRefInvalidNamespace', message })
}

/** One object: look at its owners and dependents, decide, do it. */
interface ReconcileDeps {
  readonly client: Client
  readonly graph: Pick<Graph, 'get' | 'dependentsOf'>
  readonly owners: Pick<Owners, 'state'>
  readonly kinds: Pick<Kinds, 'isComplete'>
  readonly clock: Clock
}

const WRITES_AT_ONCE = 16
const LOOK_AGAIN_AFTER_MS = 50

/** The request's name is an item's id. */
function createReconcile(deps: ReconcileDeps): Reconcile {
  const { client, graph, clock } = deps
  const hasSettled = createSettling(clock)
  return async ({ name }, { signal, log }) => {
    const item = graph.get(name)
    const observed = item && (await observe(deps, item, signal))
    if (!hasSettled(name, observed)) return { requeueAfterMs: LOOK_AGAIN_AFTER_MS }
    if (observed === undefined) return DONE
    if (needsEveryKind(observed) && !deps.kinds.isComplete()) return { requeueAfterMs: LOOK_AGAIN_AFTER_MS }
    await forEachConcurrently(plan(observed), WRITES_AT_ONCE, async (action) => {
      await apply(client, action, signal)
      const { id, uid } = action.item
      log.info({ do: action.do, item: id, uid, reason: action.reason }, 'action applied')
    })
    return DONE
  }
}

async function observe({ graph, owners }: ReconcileDeps, item: Item, signal: AbortSignal): Promise<Observed> {
  const asked = item.deleting ? [] : item.owners
  const states = await Promise.all(asked.map((reference) => owners.state(item, reference, signal)))
  // Only now: what became known meanwhile counts.
  return { item, owners: states, dependents: dependentsOf(graph.dependentsOf(item.uid), item) }
}

/** Who names itself waits for nobody; who names an owner in another namespace has none, and must not hold it up. */
function dependentsOf(items: readonly Item[], owner: Item): Observed['dependents'] {
  return items.flatMap((item) => {
    const isElsewhere = owner.namespace !== undefined && item.namespace !== owner.namespace
    const reference = item.owners.find((one) => one.uid === owner.uid)
    return reference === undefined || isElsewhere || item.uid === owner.uid ? [] : [{ item, reference }]
  })
}

/**
 * Whether an owner lives: asked of the server, once for all of its dependents, and again when a watch makes it doubtful.
 * An owner counts as absent only when the server says of that very name that it has no such object, or another one.
 */
interface Owners {
  state(item: Item, reference: OwnerReference, signal: AbortSignal): Promise<OwnerState>
  /** Drops what is known of it. */
  doubt(uid: string): void
}

interface OwnersOptions {
  readonly client: Pick<MetadataClient, 'get' | 'list'>
  /** The resource of a kind, if the server has it. */
  readonly resolve: (group: string, kind: string) => Resource | undefined
  /** The reference points into another namespace, or from outside into one: it owns nothing. */
  readonly misplaced: (item: Item, reference: OwnerReference) => void
}

function createOwners({ client, resolve, misplaced }: OwnersOptions): Owners {
  /** By uid, then by what else the reference says. */
  const known = new Map<string, Map<string, Promise<OwnerState>>>()

  const ask = async (resource: Resource, item: Item, reference: OwnerReference, signal: AbortSignal) => {
    const place = resource.scope === 'Cluster' || item.namespace === undefined ? {} : { namespace: item.namespace }
    const state = await look(client, resource, reference, { ...place, signal })
    if (state === 'absent' && 'namespace' in place && (await liesElsewhere(client, resource, reference, signal)))
      misplaced(item, reference)
    return state
  }
  return {
    state: (item, reference, signal) => {
      const resource = resolve(groupOf(reference.apiVersion), reference.kind)
      if (resource === undefined) return Promise.resolve('unknown')
      if (resource.scope === 'Namespaced' && item.namespace === undefined) {
        misplaced(item, reference)
        return Promise.resolve('unknown')
      }
      const namespace = resource.scope === 'Cluster' ? '' : (item.namespace ?? '')
      const place = `${resource.group}/${resource.plural} ${namespace}/${reference.name}`
      const places = known.get(reference.uid) ?? new Map<string, Promise<OwnerState>>()
      const answer = places.get(place) ?? ask(resource, item, reference, signal)
      places.set(place, answer)
      known.set(reference.uid, places)
      answer.catch(() => places.get(place) === answer && places.delete(place))
      return answer
    },
    doubt: (uid) => void known.delete(uid),
  }
}

async function look(
  client: OwnersOptions['client'],
  resource: Resource,
  { name, uid }: OwnerReference,
  place: { readonly namespace?: string; readonly signal: AbortSignal },
): Promise<OwnerState> {
  try {
    const { metadata } = await client.get(resource, name, place)
    if (metadata.uid !== uid) return 'absent'
    const { deletionTimestamp, finalizers = [] } = metadata
    const held = isHeld({ deleting: typeof deletionTimestamp === 'string', finalizers })
    return held && finalizers.includes(FOREGROUND) ? 'waiting' : 'solid'
  } catch (error) {
    if (isMissing(error, name)) return 'absent'
    throw error
  }
}

/** Another 404 may say that the whole kind is not served just now. */
function isMissing(error: unknown, name: string): boolean {
  if (!isApiError(error, 404) || error.reason !== 'NotFound') return false
  return (error.status as { details?: { name?: unknown } }).details?.name === name
}

async function liesElsewhere(
  client: OwnersOptions['client'],
  resource: Resource,
  { name, uid }: OwnerReference,
  signal: AbortSignal,
): Promise<boolean> {
  const fieldSelector = `metadata.name=${name}`
  const { items } = await client.list(resource, { fieldSelector, signal, keep: (object) => object })
  return items.some(({ metadata }) => metadata.uid === uid)
}

/** Whether a dependent that is not yet known of would decide otherwise. */
function needsEveryKind({ item, owners }: Observed): boolean {
  return isHeld(item) || owners.includes('waiting')
}

/**
 * Watches of different kinds keep no order: of a dependent that was there before, one may hear after the deletion. For
 * those that are to survive their owner that would be the end, so it is let go only after a while without any.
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

/** Carries out what was planned; every write is for the incarnation and the version that it was decided on. */
export type Client = Pick<MetadataClient, 'patch' | 'delete'>

/** Rejects with ApiError 409 when the object changed since it was looked at. What is gone is done. */
export async function apply(client: Client, action: Action, signal: AbortSignal): Promise<void> {
  try {
    await perform(client, action, signal)
  } catch (error) {
    if (!isApiError(error, 404)) throw error
  }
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

/** An empty list is no list. */
function orNull<T>(list: readonly T[]): readonly T[] | null {
  return list.length === 0 ? null : list
}
