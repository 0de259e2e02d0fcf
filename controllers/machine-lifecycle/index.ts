/**
 * The machine-lifecycle controller sets Ready=Unknown on machines whose lease has expired, and unbinds the units of
 * lost and deleted machines so that they are rescheduled. Pods are replaced by their controllers (pods.ts). It keeps a
 * finalizer on exclusive units while they are held. Concurrent instances are safe, because every write is conditional
 * on the version that it was decided on.
 *
 * Every process observes leases from startup, so a standby has current timings when it takes over. Only the leader
 * acts.
 */
import { MACHINE_LEASES } from '../../crds/group.ts'
import { STOPPED_FINALIZER } from '../../crds/keys/workloads.ts'
import { Lease, type Pod } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { Upgrade } from '../../crds/upgrade/upgrade.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { findCondition, setCondition } from '../../lib/controller/conditions.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  type Reconcile,
  type Source,
} from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { machineOfPod } from '../../lib/domain/workloads/pod-state.ts'
import { machinesOfUnit, setNotActive } from '../../lib/domain/workloads/unit-state.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { createEvictionLimiter } from './eviction-limiter.ts'
import { createFaultPlanner, type FaultSources, type LifecycleActions } from './faults/index.ts'
import { createLeaseMonitor, type LeaseMonitor } from './lease-monitor.ts'
import { mayRunTwice } from './overlap.ts'
import { type Action, LEASE_EXPIRED, type LeaseVerdict, plan, planFinalizer, READY, UNIQUE } from './plan.ts'
import { applyToPod, type PodAction, planPods } from './pods.ts'
import { type SchedulableMachines, schedulableMachines } from './schedulable.ts'

export interface LifecycleOptions extends ControllerDeps, Pick<FaultSources, 'claims' | 'volumes' | 'deployments'> {
  readonly client: Pick<ApiReader, 'list'> & Pick<ApiWriter, 'patch' | 'delete'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'get' | 'groups' | 'inGroup' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'groups' | 'inGroup'>
  /** The leases in namespace flotilla-machines. */
  readonly leases: Pick<Informer<Lease>, 'get' | 'subscribe'>
  /** Defaults to 8,000. Agents renew four times per lease. */
  readonly leaseDurationMs?: number
}

const ROUND = 'all machines'
const WRITES_AT_ONCE = 16
const CHECKS_PER_LEASE = 32
/** Machines may have shorter leases than this process was configured with. */
const MAX_INTERVAL_MS = 1_000
/** The start of an agent, after a join or an upgrade, can take longer than a lease on a slow host. */
const AGENT_START_MS = 60_000

export interface MachineLifecycle extends Runnable {
  /** The machines as the scheduler must see them; kept current while this runs. */
  readonly schedulable: SchedulableMachines
  readonly leaseVerdict: () => LeaseVerdict
}

/** Call it before the informers start; only the leader runs the result. */
export function createMachineLifecycle(options: LifecycleOptions): MachineLifecycle {
  const { machines, units, pods, log, clock = systemClock, leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  const { leaseMonitor, deleted } = observe(options, clock, leaseDurationMs)
  const intervalMs = (): number =>
    leaseMonitor.areAllCurrent(clock.monotonicMs(), MAX_INTERVAL_MS)
      ? MAX_INTERVAL_MS
      : Math.min(leaseDurationMs / CHECKS_PER_LEASE, MAX_INTERVAL_MS)
  const limiter = createEvictionLimiter(options.events)
  const planFaults = createFaultPlanner(options, clock)
  const mayOverlap = (pod: Readonly<Pod>): boolean => mayRunTwice(pod, options)
  const evaluate = (): LifecycleActions => {
    const nowMs = clock.monotonicMs()
    const inUse = new Set([...units.groups(machinesOfUnit).keys(), ...pods.groups(machineOfPod).keys()].filter(Boolean))
    // A machine deleted before this process started gets a full lease from now. One without units is forgotten.
    for (const machine of inUse) leaseMonitor.register(machine, nowMs)
    for (const machine of deleted) if (!inUse.has(machine) && deleted.delete(machine)) leaseMonitor.forget(machine)
    const known = { machines: machines.list(), verdict: leaseMonitor.verdict(nowMs) }
    // Only the units and pods of lost and deleted machines are read, so a healthy fleet costs nothing per unit or pod.
    const affected = [...inUse].filter((name) => known.verdict.expired.has(name) || machines.get(name) === undefined)
    const affectedUnits = new Set([
      ...affected.flatMap((name) => units.inGroup(machinesOfUnit, name)),
      ...units.inGroup(finalizerGroup, OUTDATED),
    ])
    const affectedPods = affected.flatMap((name) => pods.inGroup(machineOfPod, name))
    const observed = { ...known, pods: affectedPods, mayRunTwice: mayOverlap, nowMs: clock.now().getTime() }
    const unlimited = planPods(observed)
    const throttled = limiter.throttle({
      machines: known.machines,
      due: new Set(unlimited.flatMap((action) => (isEviction(action) && action.pod.spec.nodeName) || [])),
      hasMissedRenewals: (machine) => leaseMonitor.hasMissedRenewals(machine, nowMs),
      leaseMsOf: leaseMonitor.leaseMsOf,
      nowMs,
    })
    const ofLostPods = throttled.size === 0 ? unlimited : planPods({ ...observed, throttled })
    const ofFaults = planFaults(known.machines)
    return {
      actions: [...plan({ ...known, units: [...affectedUnits] }), ...ofFaults.actions],
      ofPods: [...ofLostPods, ...ofFaults.ofPods],
    }
  }
  const reconcile: Reconcile = async (_, context) => {
    let { actions, ofPods } = evaluate()
    if (actions.length + ofPods.length > 0) {
      // The watch may lag, so the leases are confirmed with the server before anything is evicted.
      await confirm(options, leaseMonitor, clock, context.signal)
      ;({ actions, ofPods } = evaluate())
    }
    await forEachConcurrently(actions, WRITES_AT_ONCE, async (action) => {
      const done = await apply({ ...options, clock }, action, context.signal)
      if (done) context.log.info({ ...described(action), reason: action.reason }, 'action applied')
    })
    await forEachConcurrently(ofPods, WRITES_AT_ONCE, async (action) => {
      const done = await applyToPod(options, action, clock.now(), context.signal)
      const { namespace, name } = action.pod.metadata
      if (done)
        context.log.info({ do: action.do, pod: `${namespace}/${name}`, reason: action.reason }, 'action applied')
    })
    return { requeueAfterMs: intervalMs() }
  }
  const controller = createController({ name: 'machine-lifecycle', reconcile, log, clock, backoff: RETRY })
  const trigger = createTrigger(
    'machine-lifecycle trigger',
    [distinctChanges(machines, plannedFields), guarded(units)],
    () => controller.enqueue(ROUND),
  )
  const schedulable = schedulableMachines({ machines, leases: options.leases, leaseMonitor, clock, intervalMs })
  const leaseVerdict = (): LeaseVerdict => leaseMonitor.verdict(clock.monotonicMs())
  return { ...group('machine-lifecycle', [schedulable, controller, trigger]), schedulable, leaseVerdict }
}

const RETRY = { firstMs: 50, maxMs: 1_000 }

const isEviction = (action: PodAction): boolean => action.do === 'replace' || action.do === 'displace'

const OUTDATED = 'outdated finalizer'
const finalizerGroup = (unit: Readonly<Unit>) => planFinalizer(unit) && OUTDATED

/** Changes to other fields wait for the next round. */
function plannedFields({ status }: Readonly<Machine>): unknown {
  return [status?.machineID, findCondition(status?.conditions, READY)?.status]
}

/** Triggers a reconcile when a unit's finalizer must change, so that a deletion does not wait for the next round. */
function guarded(units: LifecycleOptions['units']): Source {
  const isRelevant = (key: string): boolean => {
    const unit = units.get(key)
    return unit !== undefined && planFinalizer(unit) !== undefined
  }
  return { subscribe: units.subscribe, isRelevant }
}

function observe({ machines, leases }: LifecycleOptions, clock: Clock, leaseDurationMs: number) {
  const leaseMonitor = createLeaseMonitor(leaseDurationMs)
  const deleted = new Set<string>()
  machines.subscribe((name) => {
    const isThere = machines.get(name) !== undefined
    if (isThere && deleted.delete(name)) leaseMonitor.forget(name)
    if (isThere) leaseMonitor.register(name, clock.monotonicMs())
    else deleted.add(name)
  })
  leases.subscribe((key) => {
    const lease = leases.get(key)
    if (lease) observeLease(leaseMonitor, lease, clock)
  })
  return { leaseMonitor, deleted }
}

async function confirm(
  { client, machines }: LifecycleOptions,
  leaseMonitor: LeaseMonitor,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const [leases, upgrades] = await Promise.all([
    client.list(Lease, { namespace: MACHINE_LEASES, signal }),
    // An external API server may lack the kind, or the permission for it.
    client.list(Upgrade, { signal }).catch(ignoreApiError(403, 404)),
  ])
  for (const lease of leases.items) observeLease(leaseMonitor, lease, clock)
  const hosts = upgrades?.items.flatMap(({ status }) => status?.hosts ?? []) ?? []
  for (const { name, phase } of hosts) if (phase === 'Installing') leaseMonitor.allowSilence(name, AGENT_START_MS)
  const withLease = new Set(leases.items.map(({ metadata }) => metadata.name))
  for (const { metadata, status } of machines.list()) {
    const isJoining = !withLease.has(metadata.name) && findCondition(status?.conditions, READY) === undefined
    if (isJoining) leaseMonitor.allowSilence(metadata.name, AGENT_START_MS)
  }
}

function observeLease(leaseMonitor: LeaseMonitor, { metadata, spec }: Readonly<Lease>, clock: Clock): void {
  const seconds = spec?.leaseDurationSeconds
  const ageMs = spec?.renewTime ? clock.now().getTime() - Date.parse(spec.renewTime) : 0
  leaseMonitor.observeLease(
    metadata.name,
    metadata.resourceVersion,
    clock.monotonicMs(),
    seconds ? seconds * 1_000 : undefined,
    ageMs,
  )
}

function described(action: Action) {
  return action.do === 'mark' || action.do === 'report'
    ? { do: action.do, machine: action.machine.metadata.name }
    : { do: action.do, machine: action.machine, unit: action.unit.metadata.name }
}

export interface ApplyDeps {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
}

/** Returns false if the object was changed or deleted in the meantime. The next reconcile handles it. */
export function apply(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<boolean> {
  return writeUnlessChanged(() => perform(deps, action, signal))
}

async function perform(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<void> {
  if (action.do === 'mark' || action.do === 'report') return writeCondition(deps, action, signal)
  if (action.do === 'release') return release(deps, action, signal)
  if (action.do === 'doubt') return markUnknown(deps, action, signal)
  if (action.do !== 'keep') return setFinalizer(deps, action, signal)
  deps.events.record(action.unit, { type: 'Warning', reason: 'NotMoved', message: action.reason })
}

type ConditionAction = Extract<Action, { do: 'mark' | 'report' }>

async function writeCondition(
  { client, events, clock }: ApplyDeps,
  action: ConditionAction,
  signal: AbortSignal,
): Promise<void> {
  const { machine, reason: message } = action
  const { name, resourceVersion } = machine.metadata
  const condition = { ...buildCondition(action), message }
  const conditions = setCondition(machine.status?.conditions, condition, clock.now())
  const body = { metadata: { resourceVersion }, status: { conditions } }
  await client.patch(Machine, name, { type: 'merge', subresource: 'status', body, signal })
  if (condition.status !== 'True') events.record(machine, { type: 'Warning', reason: condition.reason, message })
}

function buildCondition(action: ConditionAction) {
  if (action.do === 'mark') return { type: READY, status: 'Unknown', reason: LEASE_EXPIRED } as const
  const { status } = action
  return { type: UNIQUE, status, reason: status === 'True' ? 'Unique' : 'DuplicateMachineID' }
}

type Guard = Extract<Action, { do: 'guard' | 'unguard' }>

async function setFinalizer({ client }: ApplyDeps, { unit, ...action }: Guard, signal: AbortSignal): Promise<void> {
  const { name, resourceVersion, finalizers = [] } = unit.metadata
  const others = finalizers.filter((finalizer) => finalizer !== STOPPED_FINALIZER)
  const wanted = action.do === 'guard' ? [...others, STOPPED_FINALIZER] : others
  const body = { metadata: { resourceVersion, finalizers: wanted } }
  await client.patch(Unit, name, { type: 'merge', body, signal })
}

type MarkUnknownAction = Extract<Action, { do: 'doubt' }>

/** Keeps the holder in the status, because the unit may still be running there. */
async function markUnknown(
  { client, clock }: ApplyDeps,
  { unit, reason }: MarkUnknownAction,
  signal: AbortSignal,
): Promise<void> {
  const { name, resourceVersion } = unit.metadata
  const body = { metadata: { resourceVersion }, status: activeUnknown(unit, reason, clock) }
  await client.patch(Unit, name, { type: 'merge', subresource: 'status', body, signal })
}

type Release = Extract<Action, { do: 'release' }>

/** Clears the holder first, so that the next machine can claim the unit at once. An interrupted release is resumed. */
async function release({ client, events, clock }: ApplyDeps, action: Release, signal: AbortSignal): Promise<void> {
  const { unit, machine, reason, keepsHolder, eventReason = 'MachineLost' } = action
  const { name } = unit.metadata
  let { resourceVersion } = unit.metadata
  if (unit.status?.machineName === machine && !keepsHolder) {
    const body = { metadata: { resourceVersion }, status: notHeld(unit, reason, clock) }
    const after = await client.patch(Unit, name, { type: 'merge', subresource: 'status', body, signal })
    resourceVersion = after.metadata.resourceVersion
  }
  if (unit.spec.machineName === machine) {
    // The server keeps the binding if the field is absent, so that a plain apply does not unbind. Only '' clears it.
    const body = { metadata: { resourceVersion }, spec: { machineName: '' } }
    await client.patch(Unit, name, { type: 'merge', body, signal })
  }
  events.record(unit, { type: 'Warning', reason: eventReason, message: reason })
}

/** The status last reported by the agent can no longer be trusted. */
function notHeld(unit: Readonly<Unit>, message: string, clock: Clock) {
  const gone = { machineName: null, systemd: null, listens: null, trigger: null, fencingToken: null }
  return { ...gone, currentState: 'inactive', ...activeUnknown(unit, message, clock) }
}

function activeUnknown({ status }: Readonly<Unit>, message: string, clock: Clock) {
  const unknown = { type: 'Active', status: 'Unknown', reason: 'MachineLost', message } as const
  const { conditions } = status ?? {}
  if (findCondition(conditions, 'Active')) return { conditions: setNotActive(conditions, unknown, clock.now()) }
  return conditions ? { conditions } : {}
}
