/**
 * The reconcile loop of every workload controller. It watches an owner and its dependents, adopts and releases dependents,
 * asks the workload for a plan, performs the plan's writes in batches, updates the status and requeues.
 */
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { type Limiter, limiter } from '../../../lib/async/limiter.ts'
import { ApiError, isNamespaceTerminating } from '../../../lib/client/api-error.ts'
import { type Informer, keyOf } from '../../../lib/client/informer.ts'
import { type Batching, createBatching } from '../../../lib/controller/batching.ts'
import {
  type Controller,
  type ControllerDeps,
  createController,
  DONE,
  isStaleWrite,
  type Reconcile,
} from '../../../lib/controller/controller.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { equalsIgnoringNulls } from '../../../lib/encoding/json.ts'
import { aborted, systemClock } from '../../../lib/time/clock.ts'
import { createMutationCache, MUTATION_TTL_MS, type MutationCache } from '../../mutation-cache.ts'
import {
  type Dependents,
  EXPECTATION_TTL_MS,
  type Ownership,
  type Scope,
  type Source,
  trackDependents,
  type Watch,
  type Write,
  watch,
} from './dependents.ts'
import { shortestDelay } from './values.ts'

export interface WorkloadOptions extends ControllerDeps {
  readonly client: Scope<unknown>['client']
}

export type Owners<Owner> = Source<Owner> & Pick<Informer<Owner>, 'inGroup'>

export interface Workload<Owner extends ApiObject, Owned extends Record<keyof Owned, ApiObject>> {
  /** The controller's name in logs and Events. */
  readonly name: string
  readonly kind: Kind
  readonly owners: Owners<Owner>
  /** Returns false for an object that belongs to a different controller. */
  readonly manages?: (owner: Readonly<Owner>) => boolean
  readonly owns: { readonly [Name in keyof Owned]: Ownership<Owner, Owned[Name]> }
  /** Other objects whose changes affect a plan. */
  readonly watches?: readonly Watch[]
  /** Called once no dependent remains to be adopted or released. */
  readonly plan: (owner: Readonly<Owner>, context: Context<Owner, Owned>) => Plan<Owner['status']>
}

export type Context<Owner extends ApiObject, Owned extends Record<keyof Owned, ApiObject>> = {
  readonly [Name in keyof Owned]: Dependents<Owned[Name]>
} & {
  readonly nowMs: number
  readonly signal: AbortSignal
  readonly record: Scope<Owner>['record']
  /** Applies a merge patch to the owner, provided that it has not changed. */
  readonly patchOwner: (patch: { metadata?: object; status?: object }) => Promise<void>
}

export interface Plan<Status> {
  /** Independent writes, which run concurrently. Each must change what the next plan observes. */
  readonly writes: readonly Write[]
  /** The observed status. It is stored once no writes remain, or when one fails. */
  readonly status?: Status | undefined
  /** The status only reports progress, so a busy server may be spared it in favor of a later one. */
  readonly isStatusIntermediate?: boolean
  /** Annotations that the owner lacks. They are stored in the same write as the status. */
  readonly annotations?: Readonly<Record<string, string>>
  /** Stores the status before the writes, for a status that records facts that the writes destroy. */
  readonly statusFirst?: boolean
  /** Replaces `status` when a write fails. */
  readonly statusOnFailure?: (error: unknown) => Status
  /** Recorded when the status has been stored. */
  readonly statusEvents?: readonly EventDetails[]
  readonly requeueAfterMs?: number | undefined
}

/** The server commits concurrent writes together, and most reconciles have only one or two. */
const WORKERS = 12
const CONCURRENT_WRITES = 16
/** Of all workers. More would only wait for a connection, ahead of the other controllers' requests. */
const TOTAL_CONCURRENT_WRITES = 64
/** Writes per reconcile. The rest follow in the next one, so that a large workload does not starve the others. */
const MAX_WRITES = 80
const MAX_STATUS_DELAY_MS = 3_000

export function createWorkloadController<Owner extends ApiObject, Owned extends Record<keyof Owned, ApiObject>>(
  options: WorkloadOptions,
  workload: Workload<Owner, Owned>,
): Runnable {
  const { events, log, clock = systemClock } = options
  const { name, kind, owners, manages = () => true } = workload
  const cache = createMutationCache(owners, () => undefined, clock, EXPECTATION_TTL_MS)
  const trackers = Object.entries<Ownership<Owner, ApiObject>>(workload.owns as never).map(([field, ownership]) => ({
    field,
    ...trackDependents(kind, owners, ownership, clock),
  }))
  const batching = createBatching(options.load, clock, (key) => controller.enqueue(key))
  const limit = limiter(TOTAL_CONCURRENT_WRITES)
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const owner = cache.get(key)
    if (owner === undefined) for (const { forget } of [batching, ...trackers]) forget(key)
    if (owner === undefined || !manages(owner)) return DONE
    const scope = createScope(options, kind, owner, signal)
    const writer = createOwnerWriter(kind, scope, cache, batching)
    const opened = trackers.map(({ field, open }) => ({ field, ...open(scope) }))
    const context = {
      ...Object.fromEntries(opened.map(({ field, dependents }) => [field, dependents])),
      nowMs: clock.now().getTime(),
      signal,
      record: scope.record,
      patchOwner: writer.patch,
    } as Context<Owner, Owned>
    const prerequisites = opened.flatMap((each) => each.prerequisites)
    const plan: Plan<Owner['status']> =
      prerequisites.length > 0 ? { writes: prerequisites } : workload.plan(owner, context)
    if (plan.writes.length > 0) {
      const outcome = await applyWrites(plan, limit, writer.updateStatus)
      return outcome === 'applied' ? { requeueAfterMs: 0 } : DONE
    }
    await writer.updateStatus(plan)
    const requeueAfterMs = shortestDelay([
      plan.requeueAfterMs,
      opened.some(({ isBehind }) => isBehind) ? MUTATION_TTL_MS : 0,
    ])
    return requeueAfterMs === undefined ? DONE : { requeueAfterMs }
  }
  const warnings = { events, objectOf: owners.get }
  const controller = createController({ name, reconcile, log, clock, workers: WORKERS, warnings })
  const ownerWatch = watch(owners, (key) => {
    cache.changed(key)
    return [key]
  })
  const watches = [ownerWatch, ...trackers.map(({ changes }) => changes), ...(workload.watches ?? [])]
  const initialKeys = (): string[] => {
    for (const each of [cache, ...trackers]) each.reset()
    return owners.list().map(keyOf)
  }
  return withWatches(controller, watches, initialKeys)
}

/** Runs a controller, enqueuing `initialKeys` when it starts and the keys of every later change. */
export function withWatches(controller: Controller, watches: readonly Watch[], initialKeys: () => string[]): Runnable {
  const start = async (signal: AbortSignal): Promise<void> => {
    initialKeys().forEach(controller.enqueue)
    const unsubscribes = watches.map((subscribe) => subscribe(controller.enqueue))
    await aborted(signal)
    for (const unsubscribe of unsubscribes) unsubscribe()
  }
  return group(controller.name, [controller, { name: `${controller.name} watches`, start }])
}

type StatusUpdate<Status> = Pick<Plan<Status>, 'status' | 'isStatusIntermediate' | 'annotations' | 'statusEvents'>

async function applyWrites<Status>(
  plan: Plan<Status>,
  limit: Limiter,
  updateStatus: (update: StatusUpdate<Status>) => Promise<void>,
): Promise<'applied' | 'namespace terminating'> {
  const { writes, statusFirst, statusOnFailure } = plan
  if (statusFirst) await updateStatus(plan)
  const batch = writes.slice(0, MAX_WRITES)
  const errors: unknown[] = []
  await forEachConcurrently(batch, CONCURRENT_WRITES, (write) => limit(write).catch((error) => void errors.push(error)))
  const failures = errors.filter((error) => !isStaleWrite(error))
  const failure = failures.find((error) => !isNamespaceTerminating(error)) ?? failures[0]
  // Conflicts in a batch that made progress are resolved by the next reconcile.
  if (errors.length === 0 || (failure === undefined && errors.length < batch.length)) return 'applied'
  if (!statusFirst) {
    const isStatusIntermediate = plan.isStatusIntermediate === true && failure === undefined
    const status = failure && statusOnFailure ? statusOnFailure(failure) : plan.status
    // The write's error is the one to report; the retry stores the status again.
    await updateStatus({ ...plan, status, isStatusIntermediate, statusEvents: [] }).catch(() => undefined)
  }
  // In a terminating namespace, a workload outlives its pods and cannot replace them.
  if (isNamespaceTerminating(failure)) return 'namespace terminating'
  throw failure ?? errors[0]
}

function createScope<Owner extends ApiObject>(
  { client, events }: WorkloadOptions,
  kind: Kind,
  owner: Readonly<Owner>,
  signal: AbortSignal,
): Scope<Owner> {
  const { name, namespace = '', uid } = owner.metadata
  const call = { namespace, signal }
  let confirmed: Promise<void> | undefined
  const confirm = async (): Promise<void> => {
    const { metadata } = (await client.get(kind, name, call)) as ApiObject
    if (metadata.uid !== uid || metadata.deletionTimestamp)
      throw new ApiError(409, { reason: 'Conflict', message: `${kind.kind} ${name} has been deleted` })
  }
  return {
    client,
    owner,
    call,
    record: (event) => events.record(owner, event),
    confirmOwner: () => {
      confirmed ??= confirm()
      return confirmed
    },
  }
}

/** Both writes are conditional on the version that the plan was based on. */
function createOwnerWriter<Owner extends ApiObject>(
  kind: Kind,
  { client, owner, call, record }: Scope<Owner>,
  cache: MutationCache<Owner>,
  batching: Batching,
) {
  const { name, resourceVersion } = owner.metadata
  return {
    patch: async (patch: { metadata?: object; status?: object }): Promise<void> => {
      const body = { ...patch, metadata: { ...patch.metadata, resourceVersion } }
      const target = patch.status && { subresource: 'status' }
      cache.recordWrite((await client.patch(kind, name, { ...call, ...target, type: 'merge', body })) as Owner)
    },
    updateStatus: async (update: StatusUpdate<Owner['status']>): Promise<void> => {
      const { status, isStatusIntermediate, annotations, statusEvents } = update
      const isCurrent = status === undefined || (!annotations && equalsIgnoringNulls(status, owner.status ?? {}))
      if (isCurrent) return batching.forget(keyOf(owner))
      if (batching.postpone(keyOf(owner), isStatusIntermediate ? MAX_STATUS_DELAY_MS : 0)) return
      const metadata = annotations
        ? { ...owner.metadata, annotations: { ...owner.metadata.annotations, ...annotations } }
        : owner.metadata
      const stored = await client.update(kind, { ...owner, metadata, status }, { ...call, subresource: 'status' })
      cache.recordWrite(stored as Owner)
      statusEvents?.forEach(record)
    },
  }
}
