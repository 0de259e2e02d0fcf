/**
 * The drain controller moves units and evicts pods from draining machines (cordoned, with the taint
 * flotilla.dev/drain), moves individually evicted units, and starts the replacements of single replicas.
 * It owns the annotations flotilla.dev/evict-from and
 * moved-from and the Machine condition Drained, clears spec.machineName for the scheduler to set again, and records
 * disruptions in the PodDisruptionBudgets of namespace default. Concurrent instances are safe, because every write is
 * conditional on the version that it was decided on.
 */
import type { DNSName } from '../../crds/dns/dns-name.ts'
import { EVICT_FROM_ANNOTATION, MOVED_FROM, MOVED_UNREADY } from '../../crds/keys/machines.ts'
import { REPLACE_ANNOTATION } from '../../crds/keys/workloads.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { DRAINED, withoutDrain } from '../../crds/machine/drain.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { findPodFault } from '../../crds/machine/machine-faults.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { parentUid } from '../../crds/unit/unit-set.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { type ApiError, isApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, filterSubscription } from '../../lib/client/informer.ts'
import type { Sockets } from '../../lib/client/websocket.ts'
import { findCondition, setCondition } from '../../lib/controller/conditions.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isIsolated } from '../../lib/domain/machines/network-isolation.ts'
import { type BudgetContext, budgetSelects } from '../../lib/domain/workloads/disruption.ts'
import { podName } from '../../lib/domain/workloads/draining-pods.ts'
import { isUnitAvailable, machinesOfUnit } from '../../lib/domain/workloads/unit-state.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { type BudgetSources, createOwnerLookup } from '../disruption/context.ts'
import { findDrainDnsWait } from '../dns-names/departure.ts'
import type { Scheduler } from '../scheduler/index.ts'
import { fitsElsewhere, listDestinations } from '../scheduler/simulate.ts'
import type { Indexed } from './budget-lookups.ts'
import { workloadKey } from './last-replica.ts'
import {
  createDrainObserver,
  type DrainObserver,
  type DrainSources,
  isMarked,
  isPodMarked,
  needsDrainReconcile,
} from './observe.ts'
import { type Action, isEvicted, listStopFirstPods, type Observed, plan } from './plan.ts'
import { createDrainPulls } from './pull-ahead.ts'

export interface DrainOptions extends BudgetSources, ControllerDeps {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'patch' | 'post' | 'update'> & Sockets
  readonly machines: Indexed<Machine>
  readonly units: Indexed<Unit>
  readonly pods: Indexed<Pod>
  readonly claims: DrainSources['claims']
  readonly dnsNames: Pick<Indexed<DNSName>, 'list' | 'subscribe'>
  readonly withCluster: Scheduler['withCluster']
}

const ROUND = 'all machines'
const WRITES_AT_ONCE = 8
/** Pauses between reconciles cap the controller at 20% of the CPU time during heavy churn. */
const PAUSE_MS = 20
const PAUSE_FACTOR = 4

/** Must be started by the leader, after the informers have synced. */
export function createDrain(options: DrainOptions): Runnable {
  const { client, machines, units, pods, claims, dnsNames, log, clock = systemClock } = options
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log })
  const ownersIn = (namespace: string): BudgetContext['find'] => createOwnerLookup(namespace, options)
  const observer = createDrainObserver({ machines, units, pods, budgets, claims, ownersIn })
  const refused = new Map<string, string>()
  const destinationsOf = (pod: Readonly<Pod>) =>
    options.withCluster((cluster) => listDestinations(podName(pod), cluster))
  const hasDestination = (pod: Readonly<Pod>): boolean => destinationsOf(pod).length > 0
  const pulls = createDrainPulls({
    client,
    clock,
    log,
    listDestinations: destinationsOf,
    findMachine: (name) => machines.get(name),
    onFinished: (): void => controller.enqueue(ROUND),
  })
  let interest = interestOf({ machines: [], units: [] })
  let restUntilMs = 0
  const reconcile: Reconcile = async (_, context) => {
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    const observed = observer.observe()
    interest = interestOf(observed)
    const awaitedImages = pulls.sync(listStopFirstPods(observed))
    if (observed.machines.length + observed.units.length === 0) {
      refused.clear()
      return DONE
    }
    const fitsOnOtherMachine = (unitGroup: readonly Readonly<Unit>[]): boolean => {
      const fits = options.withCluster((cluster) => fitsElsewhere(unitGroup, cluster))
      interest.lacksCapacity ||= !fits
      return fits
    }
    const now = clock.now()
    const findDnsWait = (machine: Readonly<Machine>): string | undefined =>
      findDrainDnsWait(machine, { names: dnsNames.list(), machines: machines.list(), now })?.message
    const actions = plan({ ...observed, fitsOnOtherMachine, hasDestination, findDnsWait, refused, awaitedImages, now })
    restUntilMs = clock.monotonicMs() + Math.max(PAUSE_MS, PAUSE_FACTOR * (clock.monotonicMs() - begunMs))
    const carryOut = async (action: Action): Promise<boolean> => {
      const isDone = await apply({ ...options, clock, observer, refused }, action, context.signal)
      if (isDone) context.log.info({ ...toLogFields(action), reason: action.reason }, 'action applied')
      return isDone
    }
    const claims = actions.filter((action) => action.do === 'claim')
    for (const claim of claims) if (!(await carryOut(claim))) return { requeueAfterMs: PAUSE_MS }
    await forEachConcurrently(
      actions.filter((action) => action.do !== 'claim'),
      WRITES_AT_ONCE,
      async (action) => void (await carryOut(action)),
    )
    // No event reports that a budget allows an eviction, that a deletion on a faulty machine is overdue, that a
    // replacement cannot be created or has warmed up, that a pull is due again, or that a TTL has passed.
    const mustPoll =
      awaitedImages.size > 0 ||
      actions.some((action) => action.do === 'evict') ||
      observed.machines.some(findPodFault) ||
      observed.pods?.some(isPodMarked) ||
      observed.machines.some(isUnfinished)
    return mustPoll ? { requeueAfterMs: EVICT_AGAIN_MS } : DONE
  }
  const controller = createController({ name: 'drain', reconcile, log, clock, backoff: RETRY })
  const sources = [
    dnsNames,
    filterSubscription(
      machines,
      (machine) =>
        interest.lacksCapacity ||
        needsDrainReconcile(machine) ||
        isIsolated(machine) ||
        interest.machines.has(machine.metadata.name),
    ),
    filterSubscription(units, (unit) => isRelevant(unit, interest)),
    filterSubscription(
      pods,
      (pod) =>
        isPodMarked(pod) || interest.machines.has(pod.spec.nodeName ?? '') || interest.workloads.has(workloadKey(pod)),
    ),
    // A change to any member of a budget changes its status.
    filterSubscription(budgets, (budget) =>
      interest.members.some((member) => budgetSelects(budget as unknown as ApiObject, member)),
    ),
  ]
  const trigger = createTrigger('drain trigger', sources, () => controller.enqueue(ROUND))
  // The group starts its members in order, so no budget is missed because its informer has not synced.
  return group('drain', [budgets, pulls, controller, trigger])
}

function isUnfinished({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, DRAINED)?.status === 'False'
}

/** The same interval as kubectl drain. */
const EVICT_AGAIN_MS = 5_000
const RETRY = { firstMs: 50, maxMs: 1_000 }

/** What the last plan depended on, which determines the changes that trigger a reconcile. */
interface WatchScope {
  readonly machines: ReadonlySet<string>
  /** The UIDs of the sets that have an instance among the observed units. */
  readonly sets: ReadonlySet<string | undefined>
  /** The `workloadKey` of each observed pod. */
  readonly workloads: ReadonlySet<string | undefined>
  /** The observed units and pods, whose budgets matter. */
  readonly members: readonly Pick<ApiObject, 'metadata'>[]
  /** A unit fits on no other machine, which a change to any unit or machine may remedy. */
  lacksCapacity: boolean
}

function interestOf({ machines, units, pods = [] }: Pick<Observed, 'machines' | 'units' | 'pods'>): WatchScope {
  const evictedFrom = units.filter(isEvicted).flatMap(machinesOfUnit)
  return {
    machines: new Set([...machines.map(({ metadata }) => metadata.name), ...evictedFrom]),
    sets: new Set(units.flatMap((unit) => parentUid(unit) ?? [])),
    workloads: new Set(pods.flatMap((pod) => workloadKey(pod) ?? [])),
    members: [...units, ...pods],
    lacksCapacity: false,
  }
}

function isRelevant(unit: Readonly<Unit>, { machines, sets, lacksCapacity }: WatchScope): boolean {
  const isInSet = sets.has(unit.metadata.uid) || sets.has(parentUid(unit))
  return lacksCapacity || isMarked(unit) || isInSet || machinesOfUnit(unit).some((name) => machines.has(name))
}

function toLogFields(action: Action): object {
  switch (action.do) {
    case 'take-off':
      return { do: action.do, machine: action.machine, units: action.units.map(({ metadata }) => metadata.name) }
    case 'evict':
      return { do: action.do, machine: action.machine, pods: action.pods.length, atMost: action.maxEvictions }
    case 'replace':
    case 'keep':
      return { do: action.do, pod: podName(action.pod) }
    case 'claim':
      return { do: action.do, budget: action.budget.metadata.name }
    case 'forget':
      return { do: action.do, unit: action.unit.metadata.name }
    default:
      return { do: action.do, machine: action.machine.metadata.name }
  }
}

export interface ApplyDeps {
  readonly client: Pick<ApiWriter, 'patch' | 'post' | 'update'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
  readonly observer: Pick<DrainObserver, 'recordWrite' | 'recordEviction'>
  /** Why each pod's eviction was refused. Used only in messages. */
  readonly refused: Map<string, string>
}

/** Returns false if the object was changed or deleted in the meantime. The next reconcile handles it. */
export function apply(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<boolean> {
  return writeUnlessChanged(() => perform(deps, action, signal))
}

async function perform(deps: ApplyDeps, action: Action, signal: AbortSignal): Promise<void> {
  switch (action.do) {
    case 'claim':
      return void (await deps.client.update(PodDisruptionBudget, action.budget, { subresource: 'status', signal }))
    case 'take-off':
      // Sequential, so that the scheduler moves followers with their target whichever of these writes it has seen.
      for (const unit of action.units) await unbindUnit(deps, unit, action.machine, action.reason, signal)
      return
    case 'evict':
      return evict(deps, action, signal)
    case 'replace':
    case 'keep':
      return markPod(deps, action, signal)
    case 'forget': {
      const gone = Object.fromEntries(action.marks.map((mark) => [mark, null]))
      return patchUnit(deps, action.unit, { annotations: gone }, {}, signal)
    }
    case 'end':
      return end(deps, action.machine, signal)
    case 'report':
      return report(deps, action, signal)
  }
}

/** The API server enforces the budgets. Refused evictions are retried later. */
async function evict(
  { client, events, observer, refused }: ApplyDeps,
  { pods, maxEvictions, machine, reason }: Extract<Action, { do: 'evict' }>,
  signal: AbortSignal,
): Promise<void> {
  let count = 0
  for (const pod of pods) {
    if (count === maxEvictions) return
    refused.delete(podName(pod))
    const { name, namespace = '' } = pod.metadata
    const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace } }
    try {
      await client.post(Pod, name, { namespace, subresource: 'eviction', body, signal })
    } catch (error) {
      if (!isApiError(error, 404, 409, 429)) throw error
      if (error.code === 429) refused.set(podName(pod), whyRefused(error))
      continue
    }
    count++
    observer.recordEviction(pod)
    events.record(pod, { type: 'Normal', reason: 'Drained', message: `evicted from ${machine}: ${reason}` })
  }
}

async function markPod(
  { client, events }: ApplyDeps,
  action: Extract<Action, { do: 'replace' | 'keep' }>,
  signal: AbortSignal,
): Promise<void> {
  const { pod, reason } = action
  const { name, namespace = '', resourceVersion } = pod.metadata
  const isReplaced = action.do === 'replace'
  const body = { metadata: { resourceVersion, annotations: { [REPLACE_ANNOTATION]: isReplaced ? 'true' : null } } }
  await client.patch(Pod, name, { namespace, type: 'merge', body, signal })
  if (isReplaced)
    events.record(pod, { type: 'Normal', reason: 'Drained', message: `stops when its replacement is ready: ${reason}` })
}

/** Prefers the budget's specific cause to the generic message. */
function whyRefused({ message, status }: ApiError): string {
  const { details } = status as { readonly details?: { readonly causes?: readonly { readonly message?: string }[] } }
  return details?.causes?.[0]?.message ?? message
}

/** Unbinds the unit. Its agent then stops and releases it, and the scheduler places it again. */
async function unbindUnit(
  deps: ApplyDeps,
  unit: Readonly<Unit>,
  machine: string,
  because: string,
  signal: AbortSignal,
): Promise<void> {
  const isUnready = unit.spec.readinessProbe !== undefined && !isUnitAvailable(unit)
  const annotations = {
    [EVICT_FROM_ANNOTATION]: null,
    [MOVED_FROM]: machine,
    [MOVED_UNREADY]: isUnready ? 'true' : null,
  }
  // The server keeps the binding if the field is absent, so that a plain apply does not unbind. Only '' clears it.
  await patchUnit(deps, unit, { annotations }, { spec: { machineName: '' } }, signal)
  deps.events.record(unit, { type: 'Normal', reason: 'Drained', message: `evicted from ${machine}: ${because}` })
}

async function patchUnit(
  { client, observer }: ApplyDeps,
  { metadata: { name, resourceVersion } }: Readonly<Unit>,
  metadata: object,
  rest: object,
  signal: AbortSignal,
): Promise<void> {
  const body = { metadata: { resourceVersion, ...metadata }, ...rest }
  observer.recordWrite(await client.patch(Unit, name, { type: 'merge', body, signal }))
}

async function end({ client }: ApplyDeps, machine: Readonly<Machine>, signal: AbortSignal): Promise<void> {
  const { name, resourceVersion } = machine.metadata
  const taints = withoutDrain(machine)
  const body = { metadata: { resourceVersion }, spec: { taints: taints.length > 0 ? taints : null } }
  await client.patch(Machine, name, { type: 'merge', body, signal })
}

async function report(
  { client, clock }: ApplyDeps,
  { machine, condition }: Extract<Action, { do: 'report' }>,
  signal: AbortSignal,
): Promise<void> {
  const { name, resourceVersion } = machine.metadata
  const before = machine.status?.conditions ?? []
  const conditions = condition
    ? setCondition(before, condition, clock.now())
    : before.filter(({ type }) => type !== DRAINED)
  const body = { metadata: { resourceVersion }, status: { conditions } }
  await client.patch(Machine, name, { type: 'merge', subresource: 'status', body, signal })
}
