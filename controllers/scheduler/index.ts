import type { Logger } from 'pino'
import type { Machine } from '../../crds/machine.ts'
import { Unit } from '../../crds/unit.ts'
import { finalizersForBinding } from '../../crds/unit-exclusive.ts'
import { isApiError } from '../../lib/api-error.ts'
import type { ApiWriter } from '../../lib/client.ts'
import { type Clock, systemClock } from '../../lib/clock.ts'
import { setCondition } from '../../lib/conditions.ts'
import { createController, createTrigger, DONE, type Reconcile, type Source } from '../../lib/controller.ts'
import type { EventRecorder, Saying } from '../../lib/events.ts'
import type { Informer } from '../../lib/informer.ts'
import { group, type Runnable } from '../../lib/runnable.ts'
import { applyToPod, toleratedForMs } from './apply-to-pod.ts'
import { type Cache, createCache } from './cache/index.ts'
import { type Action, planRound } from './plan.ts'
import { podOf } from './pods.ts'

/**
 * The scheduler: owns `spec.machineName` of Units and their conditions Scheduled (only False; the agent says True with
 * its claim) and PlacementSupported; reads Machines and Units. Two of them cannot both win: every write carries the
 * version it was decided on, and a lost one is decided again.
 *
 * A round takes in what changed and plans what there is to do (plan.ts); its decisions are written by a second set of
 * workers, so the next unit need not wait for the writes of the round before.
 */

interface SchedulerOptions extends Omit<ApplyDeps, 'clock'> {
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list' | 'subscribe'>
  readonly log: Logger
  readonly clock?: Clock
}

const ROUND = 'all units'
/** What is kept between rounds is counted anew so often: some tens of ms at 100 000 units. */
const CHECK_EVERY_MS = 300_000
/** A round that took longer is followed by a rest of the same length, so that half of the time is left for others. */
const LONG_MS = 5

/** To be started by the leader, after its informers are ready. */
export function createScheduler(options: SchedulerOptions): Runnable {
  const { log, clock = systemClock } = options
  const feed = createFeed({ ...options, checkEveryMs: CHECK_EVERY_MS, clock })
  const rewording = createRewording()
  let [restUntilMs, rewordAtMs] = [0, Number.POSITIVE_INFINITY]
  const planOnce = (cache: Cache, nowMs: number): number => {
    rewording.begin(nowMs)
    const actions = planRound(cache, rewording.may)
    rewordAtMs = nowMs + (rewording.end() ?? Number.POSITIVE_INFINITY)
    for (const action of actions) writer.write(action)
    return actions.length
  }
  const round: Reconcile = async (_, context) => {
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    const cache = feed.upToDate()
    if (cache.isDue || rewordAtMs <= begunMs) {
      const actions = feed.guarded(() => planOnce(cache, begunMs))
      const tookMs = clock.monotonicMs() - begunMs
      if (tookMs > LONG_MS) restUntilMs = begunMs + 2 * tookMs
      context.log.debug({ actions, tookMs }, 'planned')
    }
    if (cache.isDue) return { requeueAfterMs: 1 }
    const dueMs = Math.min(cache.dueAtMs, rewordAtMs, feed.checkAtMs) - clock.monotonicMs()
    return Number.isFinite(dueMs) ? { requeueAfterMs: Math.max(1, dueMs) } : DONE
  }
  const rounds = createController({ name: 'scheduler', reconcile: round, log, clock })
  const planAgain = () => rounds.enqueue(ROUND)
  const writer = createWriter({ ...options, clock, forget: feed.forget, planAgain })
  return group('scheduler', [writer, rounds, createTrigger('scheduler trigger', feed.sources, planAgain)])
}

interface FeedOptions {
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list' | 'subscribe'>
  readonly clock: Clock
  readonly log: Logger
  readonly checkEveryMs: number
}

/** Keeps a cache up to date with the informers. Where anything goes wrong it is made anew of what they show. */
interface Feed {
  /** For the trigger. */
  readonly sources: readonly Source[]
  upToDate(): Cache
  /** What fails half-way must not leave its mark: the cache is made anew after that. */
  guarded<T>(work: () => T): T
  forget(unit: string): void
  /** When `upToDate` is to be called though nothing changed. */
  readonly checkAtMs: number
}

export function createFeed({ machines, units, clock, log, checkEveryMs }: FeedOptions): Feed {
  const changedMachines = new Set<string>()
  const changedUnits = new Set<string>()
  let cache: Cache | undefined
  let checkAtMs = 0
  const make = (): Cache => {
    changedMachines.clear()
    changedUnits.clear()
    const made = createCache()
    made.setTime(clock.monotonicMs(), clock.now().getTime())
    for (const machine of machines.list()) made.putMachine(machine)
    for (const unit of units.list()) made.putUnit(unit)
    checkAtMs = clock.monotonicMs() + checkEveryMs
    return made
  }
  const feed = (known: Cache): Cache => {
    known.setTime(clock.monotonicMs(), clock.now().getTime())
    takeIn(changedMachines, machines.get, known.putMachine, known.dropMachine)
    takeIn(changedUnits, units.get, known.putUnit, known.dropUnit)
    if (clock.monotonicMs() < checkAtMs) return known
    checkAtMs = clock.monotonicMs() + checkEveryMs
    const drift = known.drift(machines.list(), units.list())
    if (drift === undefined) return known
    log.error({ drift }, 'the scheduler lost count; it starts anew')
    return make()
  }
  const guarded = <T>(work: () => T): T => {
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
      cache = guarded(() => (cache ? feed(cache) : make()))
      return cache
    },
    guarded,
    forget: (unit) => cache?.forget(unit),
    get checkAtMs() {
      return checkAtMs
    },
  }
}

function collect(subscribe: Source['subscribe'], changed: Set<string>): Source {
  return {
    subscribe,
    matters: (key) => {
      changed.add(key)
      return true
    },
  }
}

/** All that change before the next round change once. */
function takeIn<T>(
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

/** Writes the decisions, each guarded by the resourceVersion it was made on. */
interface ApplyDeps {
  readonly client: Pick<ApiWriter, 'patch' | 'post' | 'delete'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
}

/** Rejects with ApiError 409 when the unit changed since it was looked at, and 404 when it is gone. */
async function apply(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<void> {
  const { client, events, clock } = deps
  const pod = podOf(action.unit)
  if (pod) return applyToPod(deps, pod, action, signal)
  const { name, resourceVersion } = action.unit.metadata
  const metadata = { resourceVersion }
  if (action.do !== 'explain') {
    // Empty, not absent: a write without the field keeps the binding, so that a plain apply does not undo it.
    const machineName = action.do === 'bind' ? action.machine : ''
    const finalizers = action.do === 'bind' ? finalizersForBinding(action.unit) : undefined
    const body = { metadata: { ...metadata, ...(finalizers && { finalizers }) }, spec: { machineName } }
    await client.patch(Unit, name, { type: 'merge', body, signal })
    if (action.moved) events.record(action.unit, tellMove(action.moved, machineName))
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

/** Only moves are told: one Event a placement would double the writes of a start, and the binding itself says as much. */
function tellMove({ from, because }: { readonly from: string; readonly because: string }, machine: string): Saying {
  return machine === ''
    ? { type: 'Warning', reason: 'TakenOff', message: `taken off ${from}, and no other machine fits: ${because}` }
    : { type: 'Normal', reason: 'Moved', message: `moved from ${from} to ${machine}: ${because}` }
}

function observedGeneration({ unit }: Action): { readonly observedGeneration?: number } {
  const { generation } = unit.metadata
  return generation === undefined ? {} : { observedGeneration: generation }
}

/** The workers that write decisions, one a unit at a time; a decision that cannot be written is planned anew. */
interface WriterOptions extends ApplyDeps {
  readonly units: Pick<Informer<Unit>, 'get'>
  readonly machines: Pick<Informer<Machine>, 'get'>
  /** The decision about the unit of this name was not carried out. */
  readonly forget: (name: string) => void
  readonly planAgain: () => void
  readonly log: Logger
}

/**
 * Each write waits for several turns of the server's loop, which are long while agents claim and report. With 16 at a
 * time 200 units were bound after 495 to 798 ms (p50), with 32 after 170 to 330 ms; 64 was no better.
 */
const WRITERS = 32
/** A deferred eviction is decided again this often, because the taints may change. */
const MAX_DEFERRAL_MS = 2_000

function createWriter(options: WriterOptions): Runnable & { write(action: Action): void } {
  const decisions = new Map<string, Action>()
  const deferred = new Set<string>()
  const reconcile: Reconcile = async ({ name }, { signal, log }) => {
    const action = decisions.get(name)
    decisions.delete(name)
    const wasDeferred = deferred.delete(name)
    if (!action) {
      // The retry after a failed or deferred write: the decision may be outdated, so it is made again.
      if (wasDeferred) options.forget(name)
      options.planAgain()
      return DONE
    }
    const delayMs = toleratedForMs(action, options.machines.get, options.clock.now())
    if (delayMs > 0) {
      deferred.add(name)
      return { requeueAfterMs: Math.min(delayMs, MAX_DEFERRAL_MS) }
    }
    await writeOne(options, action, signal, log)
    return DONE
  }
  const controller = createController({ ...options, name: 'scheduler-writer', reconcile, workers: WRITERS })
  return {
    name: controller.name,
    start: controller.start,
    write: (action) => {
      const { name } = action.unit.metadata
      decisions.set(name, action)
      controller.enqueue(name)
    },
  }
}

async function writeOne(options: WriterOptions, action: Action, signal: AbortSignal, log: Logger): Promise<void> {
  const { name, resourceVersion } = action.unit.metadata
  try {
    await apply(options, action, signal)
    log.info({ unit: name, do: action.do, machine: machineOf(action), reason: action.reason }, 'action applied')
  } catch (error) {
    options.forget(name)
    if (!isApiError(error, 404, 409)) throw error
    log.debug({ unit: name, do: action.do }, 'unit changed meanwhile')
    // Where the informer is still behind, the change that it will show starts the next round.
    if (options.units.get(name)?.metadata.resourceVersion !== resourceVersion) options.planAgain()
  }
}

function machineOf(action: Action): string | undefined {
  return action.do === 'explain' ? undefined : action.machine
}

/**
 * Units that wait are told why at once, but what they are told changes in its words with every placement elsewhere: these
 * writes are limited, in turns by name, so that a thousand who wait do not cost a thousand writes a placement.
 */
interface Rewording {
  begin(nowMs: number): void
  may(unit: Readonly<Unit>): boolean
  /** When those who had to wait in this round may be asked about again; undefined: nobody had to. */
  end(): number | undefined
}

const PER_SECOND = 50
const PAUSE_MS = 500

export function createRewording(): Rewording {
  let [tokens, filledMs] = [PER_SECOND, 0]
  /** Those up to here had their turn. */
  let turn = ''
  let isSomeHeld = false
  return {
    begin: (nowMs) => {
      tokens = Math.min(PER_SECOND, tokens + ((nowMs - filledMs) / 1000) * PER_SECOND)
      filledMs = nowMs
      isSomeHeld = false
    },
    may: ({ metadata: { name } }) => {
      if (tokens < 1 || name <= turn) {
        isSomeHeld = true
        return false
      }
      tokens--
      if (tokens < 1) turn = name
      return true
    },
    end: () => {
      if (tokens >= 1) turn = ''
      return isSomeHeld ? PAUSE_MS : undefined
    },
  }
}
