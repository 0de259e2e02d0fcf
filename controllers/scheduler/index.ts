/**
 * The scheduler owns `spec.machineName` of Units and their conditions PlacementSupported and Scheduled=False (the agent
 * sets Scheduled=True when it claims the unit). Every write is conditional on the version that it was decided on, so
 * two schedulers cannot both succeed, and a conflict leads to a new decision.
 *
 * A round applies the pending changes to the cache and plans (plan.ts). Separate workers write the decisions, so a
 * round does not wait for the writes of the previous one.
 */
import type { Logger } from 'pino'
import type { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import { createController, createTrigger, DONE, type Reconcile, type Source } from '../../lib/controller/controller.ts'
import type { EventDetails, EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { finalizersForBinding } from '../../lib/domain/workloads/unit-exclusive.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { applyToPod, toleratedForMs } from './apply-to-pod.ts'
import type { ClusterCache } from './cache/cluster.ts'
import { type Cache, createCache } from './cache/index.ts'
import { type Action, planRound } from './plan.ts'
import { podOf } from './pods.ts'

interface SchedulerOptions extends Omit<ApplyDeps, 'clock'> {
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list' | 'subscribe'>
  readonly log: Logger
  readonly clock?: Clock
}

const ROUND = 'all units'
/** Minimum interval of the cache consistency check, which takes tens of milliseconds at 100,000 units and needs a change. */
const CHECK_EVERY_MS = 300_000
/** A round longer than this is followed by an equally long pause, which caps the scheduler at half of the CPU time. */
const LONG_MS = 5

export interface Scheduler extends Runnable {
  /** Runs `work` on the up-to-date cache. It must leave the cluster as it was. */
  readonly withCluster: <T>(work: (cluster: ClusterCache) => T) => T
}

/** Must be started by the leader, after the informers have synced. */
export function createScheduler(options: SchedulerOptions): Scheduler {
  const { log, clock = systemClock } = options
  const feed = createCacheSync({ ...options, checkEveryMs: CHECK_EVERY_MS, clock })
  const messageLimiter = createMessageRateLimiter()
  let [idleUntilMs, messagesDueMs] = [0, Number.POSITIVE_INFINITY]
  const planOnce = (cache: Cache, nowMs: number): number => {
    messageLimiter.begin(nowMs)
    const actions = planRound(cache, messageLimiter.allow)
    messagesDueMs = nowMs + (messageLimiter.end() ?? Number.POSITIVE_INFINITY)
    for (const action of actions) writer.write(action)
    return actions.length
  }
  const round: Reconcile = async (_, context) => {
    const begunMs = clock.monotonicMs()
    if (begunMs < idleUntilMs) return { requeueAfterMs: idleUntilMs - begunMs }
    const cache = feed.upToDate()
    if (cache.isDue || messagesDueMs <= begunMs) {
      const actions = feed.discardOnError(() => planOnce(cache, begunMs))
      const tookMs = clock.monotonicMs() - begunMs
      if (tookMs > LONG_MS) idleUntilMs = begunMs + 2 * tookMs
      context.log.debug({ actions, tookMs }, 'planned')
    }
    if (cache.isDue) return { requeueAfterMs: 1 }
    const dueMs = Math.min(cache.dueAtMs, messagesDueMs) - clock.monotonicMs()
    return Number.isFinite(dueMs) ? { requeueAfterMs: Math.max(1, dueMs) } : DONE
  }
  const rounds = createController({ name: 'scheduler', reconcile: round, log, clock })
  const requeue = () => rounds.enqueue(ROUND)
  const writer = createWriter({ ...options, clock, forget: feed.forget, requeue })
  return {
    ...group('scheduler', [writer, rounds, createTrigger('scheduler trigger', feed.sources, requeue)]),
    withCluster: (work) => feed.discardOnError(() => work(feed.upToDate().cluster)),
  }
}

interface CacheSyncOptions {
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list' | 'subscribe'>
  readonly clock: Clock
  readonly log: Logger
  readonly checkEveryMs: number
}

/** Keeps the cache in sync with the informers and rebuilds it after any error. */
interface CacheSync {
  readonly sources: readonly Source[]
  upToDate(): Cache
  /** Discards the cache if `work` throws, because it may be partially updated. */
  discardOnError<T>(work: () => T): T
  forget(unit: string): void
}

export function createCacheSync({ machines, units, clock, log, checkEveryMs }: CacheSyncOptions): CacheSync {
  const changedMachines = new Set<string>()
  const changedUnits = new Set<string>()
  let cache: Cache | undefined
  let checkAtMs = 0
  const make = (): Cache => {
    changedMachines.clear()
    changedUnits.clear()
    const created = createCache({ awaitsStateLocation: true })
    created.setTime(clock.monotonicMs(), clock.now().getTime())
    for (const machine of machines.list()) created.setMachine(machine)
    for (const unit of units.list()) created.setUnit(unit)
    checkAtMs = clock.monotonicMs() + checkEveryMs
    return created
  }
  const feed = (known: Cache): Cache => {
    known.setTime(clock.monotonicMs(), clock.now().getTime())
    applyChanges(changedMachines, machines.get, known.setMachine, known.removeMachine)
    applyChanges(changedUnits, units.get, known.setUnit, known.removeUnit)
    if (clock.monotonicMs() < checkAtMs) return known
    checkAtMs = clock.monotonicMs() + checkEveryMs
    const drift = known.findInconsistency(machines.list(), units.list())
    if (drift === undefined) return known
    log.error({ drift }, 'the scheduler cache is inconsistent; rebuilding it')
    return make()
  }
  const discardOnError = <T>(work: () => T): T => {
    try {
      return work()
    } catch (error) {
      cache = undefined
      throw error
    }
  }
  return {
    sources: [collect(machines.subscribe, changedMachines), collect(units.subscribe, changedUnits)],
    upToDate: () => {
      cache = discardOnError(() => (cache ? feed(cache) : make()))
      return cache
    },
    discardOnError,
    forget: (unit) => cache?.forget(unit),
  }
}

function collect(subscribe: Source['subscribe'], changed: Set<string>): Source {
  return {
    subscribe,
    isRelevant: (key) => {
      changed.add(key)
      return true
    },
  }
}

function applyChanges<T>(
  changed: Set<string>,
  get: (name: string) => Readonly<T> | undefined,
  put: (object: Readonly<T>) => void,
  drop: (name: string) => void,
): void {
  for (const name of changed) {
    const object = get(name)
    if (object) put(object)
    else drop(name)
  }
  changed.clear()
}

interface ApplyDeps {
  readonly client: Pick<ApiWriter, 'patch' | 'post' | 'delete'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
}

/** Rejects with ApiError 409 if the unit changed since the decision, and with 404 if it was deleted. */
async function apply(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<void> {
  const { client, events, clock } = deps
  const pod = podOf(action.unit)
  if (pod) return applyToPod(deps, pod, action, signal)
  const { name, resourceVersion } = action.unit.metadata
  const metadata = { resourceVersion }
  if (action.do !== 'explain') {
    // The server keeps the binding if the field is absent, so that a plain apply does not unbind. Only '' clears it.
    const machineName = action.do === 'bind' ? action.machine : ''
    const finalizers = action.do === 'bind' ? finalizersForBinding(action.unit) : undefined
    const body = { metadata: { ...metadata, ...(finalizers && { finalizers }) }, spec: { machineName } }
    await client.patch(Unit, name, { type: 'merge', body, signal })
    if (action.moved) events.record(action.unit, buildMoveEvent(action.moved, machineName))
    return
  }
  let conditions = action.unit.status?.conditions
  for (const condition of action.conditions)
    conditions = setCondition(conditions, { ...condition, ...observedGeneration(action) }, clock.now())
  const body = { metadata, status: { conditions } }
  await client.patch(Unit, name, { type: 'merge', subresource: 'status', body, signal })
  for (const { status, reason, message } of action.conditions)
    if (status === 'False') events.record(action.unit, { type: 'Warning', reason, message })
}

/** Only moves produce Events. An Event per placement would double the writes of a start and add no information. */
function buildMoveEvent(
  { from, because }: { readonly from: string; readonly because: string },
  machine: string,
): EventDetails {
  return machine === ''
    ? { type: 'Warning', reason: 'TakenOff', message: `evicted from ${from}, and no other machine fits: ${because}` }
    : { type: 'Normal', reason: 'Moved', message: `moved from ${from} to ${machine}: ${because}` }
}

function observedGeneration({ unit }: Action): { readonly observedGeneration?: number } {
  const { generation } = unit.metadata
  return generation === undefined ? {} : { observedGeneration: generation }
}

interface WriterOptions extends ApplyDeps {
  readonly units: Pick<Informer<Unit>, 'get'>
  readonly machines: Pick<Informer<Machine>, 'get'>
  /** Reports that the decision for this unit was not applied. */
  readonly forget: (name: string) => void
  readonly requeue: () => void
  readonly log: Logger
}

/**
 * Each write waits for several iterations of the server's event loop, which is slow while agents claim and report.
 * Binding 200 units took 495 to 798 ms (p50) with 16 workers and 170 to 330 ms with 32; 64 were no faster.
 */
const WRITERS = 32
/** A deferred eviction is decided again this often, because the taints may change. */
const MAX_DEFERRAL_MS = 2_000
/** How often a binding with an unknown outcome is sent before its capacity is released. */
const MAX_BIND_ATTEMPTS = 4

interface Write {
  readonly action: Action
  /** Starts at 1. */
  readonly attempt: number
}

function createWriter(options: WriterOptions): Runnable & { write(action: Action): void } {
  const writes = new Map<string, Write>()
  const deferred = new Set<string>()
  const isCurrent = ({ unit: { metadata } }: Action): boolean =>
    options.units.get(metadata.name)?.metadata.resourceVersion === metadata.resourceVersion
  const handleFailure = ({ action, attempt }: Write, error: unknown, log: Logger): void => {
    const { name } = action.unit.metadata
    const isStale = isApiError(error, 404, 409)
    // A binding that timed out may still be stored. Releasing its capacity would overcommit the machine, so it stays
    // assumed and is sent again. If the retry conflicts, the informer's next version ends the assumption.
    const mayBeStored = action.do === 'bind' && (attempt > 1 || !isRejection(error))
    if (!mayBeStored || (!isStale && attempt === MAX_BIND_ATTEMPTS)) options.forget(name)
    else if (!isStale && !writes.has(name)) writes.set(name, { action, attempt: attempt + 1 })
    if (!isStale) throw error
    log.debug({ unit: name, do: action.do }, 'unit changed since the decision')
    // If the informer is still behind, its next event starts a round.
    if (!isCurrent(action)) options.requeue()
  }
  const reconcile: Reconcile = async ({ name }, { signal, log }) => {
    const write = writes.get(name)
    writes.delete(name)
    const wasDeferred = deferred.delete(name)
    if (!write || (write.attempt > 1 && !isCurrent(write.action))) {
      // The retry after a failed or deferred write: the decision may be outdated, so it is made again.
      if (wasDeferred) options.forget(name)
      options.requeue()
      return DONE
    }
    const { action } = write
    const delayMs = toleratedForMs(action, options.machines.get, options.clock.now())
    if (delayMs > 0) {
      deferred.add(name)
      return { requeueAfterMs: Math.min(delayMs, MAX_DEFERRAL_MS) }
    }
    try {
      await apply(options, action, signal)
      log.info({ unit: name, do: action.do, machine: machineOf(action), reason: action.reason }, 'action applied')
    } catch (error) {
      handleFailure(write, error, log)
    }
    return DONE
  }
  const controller = createController({ ...options, name: 'scheduler-writer', reconcile, workers: WRITERS })
  return {
    name: controller.name,
    start: controller.start,
    write: (action) => {
      const { name } = action.unit.metadata
      writes.set(name, { action, attempt: 1 })
      controller.enqueue(name)
    },
  }
}

/** Whether the server definitely did not store the write. */
function isRejection(error: unknown): boolean {
  return isApiError(error) && error.code >= 400 && error.code < 500
}

function machineOf(action: Action): string | undefined {
  return action.do === 'explain' ? undefined : action.machine
}

/**
 * Rate-limits updates that change only the message of a pending unit, round-robin by name. Every placement can change
 * these messages, so 1,000 pending units would otherwise cost 1,000 writes per placement.
 */
interface MessageRateLimiter {
  begin(nowMs: number): void
  allow(unit: Readonly<Unit>): boolean
  /** Returns the delay until throttled updates can be retried, or undefined if there were none. */
  end(): number | undefined
}

const PER_SECOND = 50
const PAUSE_MS = 500

export function createMessageRateLimiter(): MessageRateLimiter {
  let [tokens, filledMs] = [PER_SECOND, 0]
  /** The round-robin position: the last name that was served. */
  let lastServed = ''
  let isSomeHeld = false
  return {
    begin: (nowMs) => {
      tokens = Math.min(PER_SECOND, tokens + ((nowMs - filledMs) / 1000) * PER_SECOND)
      filledMs = nowMs
      isSomeHeld = false
    },
    allow: ({ metadata: { name } }) => {
      if (tokens < 1 || name <= lastServed) {
        isSomeHeld = true
        return false
      }
      tokens--
      if (tokens < 1) lastServed = name
      return true
    },
    end: () => {
      if (tokens >= 1) lastServed = ''
      return isSomeHeld ? PAUSE_MS : undefined
    },
  }
}
