/**
 * The unit-set controller owns the instances of replicated and Global Units, and their parents' status.
 * Instance names are deterministic and every write is conditional on the version that it was planned from,
 * so interrupted and concurrent runs are safe.
 */

import { setMaxListeners } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { UNITS_NAMESPACE } from '../../crds/group.ts'
import type { Pod, Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { BLOCKED, PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import { isBoundByOwner, isGlobal, isParent, parentName, parentUid } from '../../crds/unit/unit-set.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { isApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { findCondition, setCondition } from '../../lib/controller/conditions.ts'
import {
  type Controller,
  createController,
  DONE,
  type Reconcile,
  type Result,
} from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isIsolated } from '../../lib/domain/machines/network-isolation.ts'
import { isMachineReady, isMachineWritable } from '../../lib/domain/machines/state.ts'
import { aborted, type Clock, systemClock } from '../../lib/time/clock.ts'
import { createMutationCache, MUTATION_TTL_MS, type MutationCache } from '../mutation-cache.ts'
import { machinesForGlobal, restrictsOtherUnits } from '../scheduler/simulate.ts'
import { untilDeadlineMs } from './deadline.ts'
import { createHealthTracker, type HealthTracker } from './health-tracker.ts'
import { untilAvailableMs } from './min-ready.ts'
import { machineOfUnit, placedOn, placeGlobal, placeOfPod } from './neighbors.ts'
import { type Action, type Observed, plan } from './plan.ts'
import type { ParentStatusReport } from './status.ts'

export interface UnitSetOptions extends Omit<ApplyDeps, 'clock' | 'recordWrite'> {
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list' | 'inGroup' | 'subscribe'>
  /** Pods use machine capacity too. */
  readonly pods: Pick<Informer<Pod>, 'get' | 'inGroup' | 'subscribe'>
  readonly services: Pick<Informer<Service>, 'list' | 'subscribe'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 2
/** The instances of a large set report constantly. Pauses between reconciles cap a set at 20% of the CPU time. */
const PAUSE_MS = 50
const PAUSE_FACTOR = 4
/** Per reconcile, so that the status advances while thousands of instances are created. */
const MAX_WRITES = 256

/** Must be started by the leader, after the informers have synced. */
export function createUnitSet(options: UnitSetOptions): Runnable {
  const { log, clock = systemClock } = options
  const mutationCache = createMutationCache(options.units, parentUid, clock)
  const waiting = createWaiting()
  const healthTracker = createHealthTracker(clock)
  const restUntilMs = new Map<string, number>()
  const deps: ApplyDeps = { ...options, clock, recordWrite: mutationCache.recordWrite }
  const reconcile: Reconcile = async ({ name }, context) => {
    const parent = mutationCache.get(name)
    if (parent === undefined) {
      restUntilMs.delete(name)
      waiting.forget(name)
      healthTracker.forget(name)
      return DONE
    }
    const begunMs = clock.monotonicMs()
    const restMs = (restUntilMs.get(name) ?? begunMs) - begunMs
    if (restMs > 0) return { requeueAfterMs: restMs }
    const { observed, reasons } = observe(parent, options, { mutationCache, healthTracker }, clock.now())
    const actions = plan(observed)
    waiting.set(name, reasons)
    const pauseMs = Math.max(PAUSE_MS, PAUSE_FACTOR * (clock.monotonicMs() - begunMs))
    restUntilMs.set(name, clock.monotonicMs() + pauseMs)
    const { uid = '' } = parent.metadata
    if (actions.length === 0)
      return requeueSoonest(
        mutationCache.hasPendingWrites(uid) ? MUTATION_TTL_MS : undefined,
        untilAvailableMs(observed),
        untilDeadlineMs(parent, observed.now),
      )
    const now = [...actions.slice(0, MAX_WRITES), ...actions.slice(MAX_WRITES).filter((each) => each.do === 'report')]
    await applyAll(deps, parent, now, context.signal)
    for (const action of now) context.log.info({ unit: name, ...toLogFields(action) }, 'action applied')
    return { requeueAfterMs: pauseMs }
  }
  const warnings = { events: options.events, objectOf: options.units.get }
  const controller = createController({ name: 'unit-set', reconcile, log, clock, workers: WORKERS, warnings })
  return group('unit-set', [controller, follow(options, mutationCache, waiting, controller)])
}

/** Requeues after the shortest of the given delays, if any. */
function requeueSoonest(...afterMs: readonly (number | undefined)[]): Result {
  const delays = afterMs.filter((ms) => ms !== undefined)
  return delays.length > 0 ? { requeueAfterMs: Math.min(...delays) } : DONE
}

interface UnitSetCaches {
  readonly mutationCache: MutationCache<Unit>
  readonly healthTracker: HealthTracker
}

function observe(
  parent: Readonly<Unit>,
  { machines, units, pods, services }: UnitSetOptions,
  { mutationCache, healthTracker }: UnitSetCaches,
  now: Date,
) {
  const children = mutationCache.childrenOf(parent.metadata.uid ?? '')
  const own = new Set(children.map((child) => child.metadata.name))
  const instanceNames = new Set<string>()
  const isNameTaken = (name: string): boolean => {
    const is = !own.has(name) && mutationCache.get(name) !== undefined
    if (is) instanceNames.add(name)
    return is
  }
  // Unlike a replica, a Global instance cannot leave a machine with a failed disk.
  const canUpdate = isGlobal(parent.spec) ? isMachineWritable : isMachineReady
  const isReachable = (machine: string): boolean => canUpdate(machines.get(machine))
  const present = new Set(children.flatMap(({ spec }) => spec.machineName || []))
  const answer =
    isParent(parent) && isGlobal(parent.spec)
      ? placeGlobal({ units, pods }, { parent, machines: machines.list(), present, now })
      : { machines: [], blocked: [] }
  const healthyForMs = healthTracker.observe(parent.metadata.name, children)
  const listServices = () => services.list().filter(({ metadata }) => metadata.namespace === UNITS_NAMESPACE)
  const observed: Observed = {
    parent,
    children,
    machines: answer.machines,
    isReachable,
    routing: { findMachine: machines.get, listServices },
    isNameTaken,
    healthyForMs,
    now,
  }
  return { observed, reasons: { instanceNames, machineNames: new Set(answer.blocked) } }
}

const GLOBAL = 'global'
const globalGroup = (unit: Readonly<Unit>) => (isParent(unit) && isGlobal(unit.spec) ? GLOBAL : undefined)

/** Returns the Global units that a machine's change affects. Only that machine is evaluated. */
function affectedGlobals(
  { units, pods, clock = systemClock }: UnitSetOptions,
  before: Readonly<Machine> | undefined,
  after: Readonly<Machine> | undefined,
): Readonly<Unit>[] {
  const parents = units.inGroup(globalGroup, GLOBAL)
  if (parents.length === 0 || !before || !after || isMachineReady(before) !== isMachineReady(after)) return parents
  if (isMachineWritable(before) !== isMachineWritable(after)) return parents
  const { name } = after.metadata
  const local = placedOn({ units, pods }, name)
  const now = clock.now()
  return parents.filter((parent) => {
    const present = new Set(local.some((unit) => parentUid(unit) === parent.metadata.uid) ? [name] : [])
    const evaluate = (machine: Readonly<Machine>) =>
      machinesForGlobal({ parent, machines: [machine], units: local, present, now })
    return !isDeepStrictEqual(evaluate(before), evaluate(after))
  })
}

function toLogFields(action: Action): object {
  if (action.do === 'report') return { do: action.do, reason: action.reason }
  const child = action.do === 'create' ? action.name : action.child.metadata.name
  return { do: action.do, child, reason: action.reason }
}

interface Blockers {
  /** Instance names that other units occupy. */
  readonly instanceNames: ReadonlySet<string>
  /** Machines whose other units may keep an instance away. */
  readonly machineNames: ReadonlySet<string>
}

/** Tracks the parents that are blocked by units other than their own instances. */
interface BlockedParents {
  set(parent: string, reasons: Blockers): void
  forget(parent: string): void
  /** Returns the parents to reconcile when this unit or pod changes. `machines`: where it was and is. */
  affectedBy(name: string, machines: readonly (string | undefined)[]): string[]
}

function createWaiting(): BlockedParents {
  const known = new Map<string, Blockers>()
  return {
    set: (parent, reasons) => {
      if (reasons.instanceNames.size > 0 || reasons.machineNames.size > 0) known.set(parent, reasons)
      else known.delete(parent)
    },
    forget: (parent) => known.delete(parent),
    affectedBy: (name, machines) =>
      [...known].flatMap(([parent, { instanceNames, machineNames }]) =>
        instanceNames.has(name) || machines.some((machine) => machineNames.has(machine ?? '')) ? parent : [],
      ),
  }
}

/** Enqueues the parents that a change affects, and all parents at startup. */
function follow(
  options: UnitSetOptions,
  mutationCache: MutationCache<Unit>,
  waiting: BlockedParents,
  controller: Pick<Controller, 'enqueue'>,
): Runnable {
  const { units, pods, machines, services } = options
  const owners = new Map<string, string>()
  const enqueueAll = (parents: readonly Readonly<Unit>[]): void => {
    for (const { metadata } of parents) controller.enqueue(metadata.name)
  }
  const onMachine = (name: string, previous?: Readonly<Machine>): void => {
    const machine = machines.get(name)
    enqueueAll(affectedGlobals(options, previous, machine))
    if (isMachineReady(previous) === isMachineReady(machine) && isIsolated(previous) === isIsolated(machine)) return
    // A rollout skips the instances on a machine that is not ready, and waits for those on an isolated one.
    for (const parent of units.inGroup(machineOfUnit, name).flatMap((unit) => parentName(unit) ?? []))
      controller.enqueue(parent)
  }
  const onUnit = (name: string, previous?: Readonly<Unit>): void => {
    mutationCache.changed(name)
    const unit = units.get(name)
    // An instance that was orphaned or adopted leaves a gap in its previous set.
    const [before, now] = [owners.get(name), unit && parentName(unit)]
    if (now === undefined) owners.delete(name)
    else owners.set(name, now)
    const places = [previous, unit].map((each) => each && machineOfUnit(each))
    for (const parent of [name, before, now, ...waiting.affectedBy(name, places)])
      if (parent !== undefined) controller.enqueue(parent)
    if (unit && isBoundByOwner(unit) && restrictsOtherUnits(unit)) enqueueAll(units.inGroup(globalGroup, GLOBAL))
  }
  const onPod = (key: string, previous?: Readonly<Pod>): void => {
    const places = [previous, pods.get(key)].map((each) => each && placeOfPod(each))
    for (const parent of waiting.affectedBy(key, places)) controller.enqueue(parent)
  }
  const onService = (_key: string, previous?: Readonly<Service>): void => {
    // A rollout may be waiting for a change of its targetPort.
    if (previous?.metadata.namespace === UNITS_NAMESPACE) enqueueAll(units.inGroup(progressReason, BLOCKED))
  }
  return {
    name: 'unit-set trigger',
    start: async (signal) => {
      const unsubscribes = [
        units.subscribe(onUnit),
        pods.subscribe(onPod),
        machines.subscribe(onMachine),
        services.subscribe(onService),
      ]
      mutationCache.reset()
      for (const { metadata } of units.list()) onUnit(metadata.name)
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
}

export interface ApplyDeps {
  readonly client: Pick<ApiWriter, 'create' | 'update' | 'delete' | 'patch'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
  /** Records the response to a write, which the informer may not reflect yet. */
  readonly recordWrite: (unit: Readonly<Unit>) => void
}

const AT_ONCE = 16
/** Each concurrent request listens to the reconcile's signal, as does the reconcile itself. */
const MAX_LISTENERS = AT_ONCE + 2

/** Deletes first, to free capacity. Rejects with the first error after all writes were attempted. */
export async function applyAll(
  deps: ApplyDeps,
  parent: Readonly<Unit>,
  actions: readonly Action[],
  signal: AbortSignal,
): Promise<void> {
  setMaxListeners(MAX_LISTENERS, signal)
  const deletions = actions.filter((action) => action.do === 'delete')
  for (const { child } of deletions) await remove(deps, child, signal)
  await forEachConcurrently(
    actions.filter((action) => action.do !== 'delete'),
    AT_ONCE,
    (action) => write(deps, parent, action, signal),
  )
}

async function write(
  deps: ApplyDeps,
  parent: Readonly<Unit>,
  action: Exclude<Action, { do: 'delete' }>,
  signal: AbortSignal,
): Promise<void> {
  if (action.do === 'report') return report(deps, parent, action.report, signal)
  if (action.do === 'create') {
    const metadata = { name: action.name, ...tags(action), ownerReferences: [ownerOf(parent)] }
    // After AlreadyExists, the next reconcile finds the unit's owner in the informer.
    const created = await deps.client
      .create(Unit, { metadata, spec: action.spec }, { signal })
      .catch((error: unknown) => {
        if (isApiError(error) && error.code !== 409)
          deps.events.record(parent, {
            type: 'Warning',
            reason: 'FailedCreate',
            message: `Error creating: ${error.message}`,
          })
        throw error
      })
    deps.recordWrite(created)
    return
  }
  const { child, spec } = action
  const { labels, annotations } = tags(action)
  const { labels: _, ...kept } = child.metadata
  const metadata = { ...kept, labels, annotations: { ...kept.annotations, ...annotations } }
  deps.recordWrite(await deps.client.update(Unit, { ...child, metadata, spec }, { signal }))
}

function tags({ labels, annotations }: Extract<Action, { do: 'create' | 'update' }>) {
  return { labels: { ...labels }, annotations: { ...annotations } }
}

function ownerOf({ apiVersion, kind, metadata }: Readonly<Unit>) {
  const { name, uid = '' } = metadata
  return { apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true }
}

async function remove({ client }: ApplyDeps, child: Readonly<Unit>, signal: AbortSignal): Promise<void> {
  const { name, uid } = child.metadata
  // If the unit was deleted or recreated in the meantime, the informer will report it.
  await writeUnlessChanged(() => client.delete(Unit, name, { ...(uid === undefined ? {} : { uid }), signal }))
}

/** Conditions that apply only to ordinary units. */
const NOT_OF_PARENTS = new Set(['Scheduled', 'Active'])
const NO_COUNTS = {
  desiredReplicas: null,
  replicas: null,
  activeReplicas: null,
  readyReplicas: null,
  updatedReplicas: null,
}

async function report(
  deps: ApplyDeps,
  parent: Readonly<Unit>,
  statusReport: ParentStatusReport,
  signal: AbortSignal,
): Promise<void> {
  const { name, resourceVersion, generation } = parent.metadata
  const others = (parent.status?.conditions ?? []).filter(({ type }) =>
    statusReport.condition ? !NOT_OF_PARENTS.has(type) : type !== PROGRESSING,
  )
  const conditions = statusReport.condition ? setCondition(others, statusReport.condition, deps.clock.now()) : others
  const { counts = NO_COUNTS, rollout = null, restart = null } = statusReport
  const status = { ...counts, rollout, restart, conditions, observedGeneration: generation }
  const body = { metadata: { resourceVersion }, status }
  deps.recordWrite(await deps.client.patch(Unit, name, { type: 'merge', subresource: 'status', body, signal }))
  const { condition, shouldRecordEvent } = statusReport
  if (!condition || !shouldRecordEvent) return
  const type = condition.status === 'False' ? 'Warning' : 'Normal'
  deps.events.record(parent, { type, reason: condition.reason, message: condition.message })
}

function progressReason({ status }: Readonly<Unit>): string | undefined {
  return findCondition(status?.conditions, PROGRESSING)?.reason
}
