/** Plays the loss or the drain of machines through the plans of the controllers that would respond to it. */
import { canStartFirst, suggestStartFirst } from '../../controllers/drain/start-first.ts'
import { createEvictionLimiter } from '../../controllers/machine-lifecycle/eviction-limiter.ts'
import { plan as planUnits } from '../../controllers/machine-lifecycle/plan.ts'
import { planPods, UNREACHABLE } from '../../controllers/machine-lifecycle/pods.ts'
import { type Action, planRound } from '../../controllers/scheduler/plan.ts'
import { planPreemption, preemptionPriority } from '../../controllers/scheduler/preemption/victims.ts'
import { fitsElsewhere } from '../../controllers/scheduler/simulate.ts'
import type { SimulatedFleet, Workload } from '../../controllers/simulated-fleet.ts'
import { plan as planJob } from '../../controllers/workloads/job/plan.ts'
import { type Job, Machine, type Pod } from '../../crds/index.ts'
import { DRAIN_TAINT } from '../../crds/keys/machines.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import { toleratedSeconds } from '../../lib/domain/machines/tolerations.ts'
import { classifyPods, podName } from '../../lib/domain/workloads/draining-pods.ts'
import { controllerKind } from '../../lib/domain/workloads/owner-references.ts'

/** Longer than any finite toleration and any rate limit. */
const EVENTUALLY_MS = 2 ** 45
/** Bounds chains of preemptions and evictions. */
const MAX_PASSES = 50
const LONG_AGO = new Date(0).toISOString()
const LOST = { conditions: [{ type: 'Ready', status: 'Unknown', reason: 'Lost', lastTransitionTime: LONG_AGO }] }
/** The status of an evicted pod. On a lost machine, it is never reported as terminated. */
const ABANDONED = { conditions: [{ type: 'DisruptionTarget', status: 'True' }] }
const TERMINATED = { phase: 'Failed', ...ABANDONED }
const DRAINING = { unschedulable: true, taints: [{ key: DRAIN_TAINT, effect: 'NoSchedule' }] }
const NO_CONTROLLER = 'no controller would recreate it'

const toleratedFor = ({ pod }: Workload) => toleratedSeconds(pod?.spec.tolerations, UNREACHABLE)
const isBare = ({ pod }: Workload) => pod !== undefined && controllerKind(pod) === undefined
const isStateful = ({ unit }: Workload) => controllerKind(unit) === 'StatefulSet'
export const isPerMachine = ({ unit }: Workload) => isBoundByOwner(unit) || controllerKind(unit) === 'DaemonSet'

export class Outage {
  /** The previous machine of each workload that has left it. */
  readonly origins = new Map<Workload, string>()
  readonly reasons = new Map<Workload, string | undefined>()
  readonly blocked = new Set<Workload>()
  /** The pods that serve until their replacements are available. */
  readonly startedFirst = new Set<Workload>()
  /** The workloads that wait for a machine, with the message to show once they have one. */
  readonly #pending = new Map<Workload, string | undefined>()
  readonly #fleet: SimulatedFleet
  readonly #priorities: readonly number[]

  constructor(fleet: SimulatedFleet) {
    this.#fleet = fleet
    this.#priorities = [...new Set(fleet.current([...fleet.workloads.values()]).pods.map(preemptionPriority))]
  }

  /** Without a control plane, the workloads stay on the lost machines. */
  async lose(names: readonly string[], hasControlPlane: boolean): Promise<void> {
    const fleet = this.#fleet
    const here = names.flatMap(fleet.on)
    const { units, pods } = fleet.current(here.filter((each) => !isPerMachine(each)))
    for (const name of names) fleet.lost.add(name)
    this.#changeMachines(names, ({ status }) => ({ status: { ...status, ...LOST } }))
    for (const each of here) this.reasons.set(each, hasControlPlane ? explainStay(each) : 'no control plane is left')
    const machines = fleet.cache.cluster.hosts.map(({ machine }) => machine)
    // The limiter releases one machine per call, unless most of a zone is lost.
    const { throttle } = createEvictionLimiter({ record: () => undefined })
    const silence = {
      machines,
      due: fleet.lost,
      hasMissedRenewals: (it: string) => fleet.lost.has(it),
      leaseMsOf: () => 1,
    }
    const throttled = names.map((_, at) => throttle({ ...silence, nowMs: at * EVENTUALLY_MS })).at(-1) ?? fleet.lost
    const observed = { machines, units, pods, throttled, verdict: { expired: fleet.lost, isReliable: hasControlPlane } }
    await this.#evict(
      fleet.named(planUnits(observed).flatMap((it) => (it.do === 'release' ? it.unit.metadata.name : []))),
    )
    const actions = planPods({ ...observed, nowMs: EVENTUALLY_MS })
    const replaced = fleet.named(actions.flatMap((action) => (action.do === 'replace' ? podName(action.pod) : [])))
    for (const seconds of [...new Set(replaced.map(toleratedFor))].sort((a, b) => a - b)) {
      const due = replaced.filter((each) => toleratedFor(each) === seconds)
      await this.#evict(due, seconds > 0 ? `after its toleration of ${seconds} s` : undefined)
    }
  }

  /** Evicts in the drain controller's order: units that fit elsewhere, the other units, then pods. */
  async drain(names: readonly string[]): Promise<void> {
    const fleet = this.#fleet
    this.#changeMachines(names, () => ({ spec: DRAINING }))
    for (const name of names) {
      const [first, last]: [Workload[][], Workload[][]] = [[], []]
      for (const { units, members, blockedReason } of fleet.unitGroupsOn(name))
        if (blockedReason) for (const each of members) this.reasons.set(each, blockedReason)
        else (fitsElsewhere(units, fleet.cache.cluster) ? first : last).push(members)
      const { toEvict, staying } = classifyPods(name, fleet.current(fleet.on(name)).pods)
      for (const pod of staying) for (const each of fleet.named([pod.name])) this.reasons.set(each, pod.reason)
      const pods = fleet.named(toEvict.map(podName))
      for (const group of [...first, ...last, ...pods.map((each) => [each])]) await this.#drainGroup(group, name)
    }
  }

  async #drainGroup(group: readonly Workload[], from: string): Promise<void> {
    const blocker = this.#fleet.findBlocker(group)
    const startingFirst = group.filter((each) => this.#fleet.startsFirst(each))
    if (blocker === undefined && group[0]?.machine === from) await this.#evict(group)
    for (const each of startingFirst) this.startedFirst.add(each)
    for (const each of group.filter(({ machine }) => machine === from)) {
      this.blocked.add(each)
      const reason = blocker && this.#fleet.startsFirst(each, canStartFirst) ? suggestStartFirst(blocker) : blocker
      this.reasons.set(each, reason ?? 'its replacement would run on the same machine')
    }
  }

  /** Brings the machines back. With `undo`, the workloads return to where they were. */
  async end(names: readonly string[], undo: boolean): Promise<void> {
    this.#changeMachines(names, () => ({}))
    if (undo) this.#pending.clear()
    for (const [workload, machine] of undo ? this.origins : []) this.#fleet.bind(workload, machine)
    this.#fleet.cache.cluster.rechecks.clear()
    await this.#evict([])
    for (const state of [this.origins, this.reasons, this.blocked, this.startedFirst, this.#fleet.lost]) state.clear()
  }

  #changeMachines(names: readonly string[], change: (machine: Machine) => object): void {
    for (const machine of names.flatMap((name) => this.#fleet.get(Machine, name) ?? []))
      this.#fleet.cache.setMachine({ ...machine, ...change(machine) })
  }

  /** Takes the workloads off their machines, and runs the scheduler until nothing more can be placed. */
  async #evict(workloads: readonly Workload[], note?: string): Promise<void> {
    for (const each of workloads) this.#unbind(each, note)
    for (let pass = 0, isChanged = true; isChanged && pass < MAX_PASSES; pass++) {
      const pending = [...this.#pending.keys()].sort(
        (a, b) => (b.pod?.spec.priority ?? 0) - (a.pod?.spec.priority ?? 0),
      )
      // Units may depend on each other, so they share a round. Pods arrive one by one.
      const batches = [pending.filter(({ pod }) => !pod), ...pending.flatMap((each) => (each.pod ? [[each]] : []))]
      isChanged = false
      await this.#fleet.forEach(batches, (batch) => {
        if (this.#schedule(batch)) isChanged = true
      })
    }
  }

  /** With `end`, the workload gets no replacement. */
  #unbind(workload: Workload, note: string | undefined, end?: string): void {
    if (!this.origins.has(workload)) this.origins.set(workload, workload.machine)
    const owner = this.#fleet.ownerOf(workload)
    if (isBare(workload)) end ??= `${note}; ${NO_CONTROLLER}`
    if (owner?.kind === 'Job') end ??= this.#findJobEnd(owner as unknown as Job, workload)
    const pin = end ? undefined : owner?.spec.template?.spec?.nodeName
    this.#fleet.bind(workload, pin ?? '')
    this.reasons.set(workload, pin ? `its template has the nodeName ${pin}` : end)
    if (end || pin) this.#pending.delete(workload)
    else this.#pending.set(workload, note)
  }

  /** Why a Job would not replace its pod. A Job that fails stops its other pods too. */
  #findJobEnd(job: Job, { replicas, machine }: Workload): string | undefined {
    const status = this.#fleet.lost.has(machine) ? ABANDONED : TERMINATED
    const evicted = ({ pod }: Workload) => ({
      ...pod,
      metadata: { ...pod?.metadata, deletionTimestamp: LONG_AGO },
      status,
    })
    const pods = replicas.map((each) => (this.origins.has(each) ? evicted(each) : each.pod) as Pod)
    const result = planJob({ job, pods, nowMs: this.#fleet.now.getTime() })
    if (result.actions.some((action) => action.do === 'create')) return undefined
    const failure = result.status?.conditions?.find(({ type }) => type === 'FailureTarget')
    if (!failure) return 'its Job would not create a replacement'
    for (const each of replicas) this.#unbind(each, undefined, `its Job would fail: ${failure.message}`)
    return `its Job would fail: ${failure.message}`
  }

  /** Runs one round of the scheduler, and preempts for a pod that fits nowhere. Returns whether anything moved. */
  #schedule(batch: readonly Workload[]): boolean {
    const fleet = this.#fleet
    for (const each of batch) fleet.bind(each, '', true)
    const actions = planRound(fleet.cache)
    for (const action of actions) this.#apply(action)
    const victims = batch.flatMap((each) => (each.machine ? [] : this.#findVictims(each)))
    for (const each of batch) if (!each.machine) fleet.bind(each, '')
    for (const each of victims) this.#unbind(each, 'preempted by a pod of higher priority')
    if (victims.length > 0) this.#schedule(batch)
    return victims.length > 0 || actions.some((action) => action.do !== 'explain')
  }

  #apply(action: Action): void {
    const fleet = this.#fleet
    const workload = fleet.workloads.get(action.unit.metadata.name) as Workload
    if (action.do === 'explain') {
      if (!workload.machine) this.reasons.set(workload, action.reason)
    } else if (action.moved) {
      // A lost machine cannot confirm that it has stopped these.
      const isHeld = fleet.lost.has(workload.machine) && (!workload.pod || isStateful(workload))
      this.#unbind(workload, action.moved.because, isHeld ? this.reasons.get(workload) : undefined)
    } else if (action.do === 'bind') {
      this.reasons.set(workload, this.#pending.get(workload))
      this.#pending.delete(workload)
      fleet.bind(workload, action.machine)
    }
  }

  #findVictims({ name, pod }: Workload): Workload[] {
    const { workloads, cache, named, observeBudget } = this.#fleet
    const request = cache.cluster.getRequest(name)
    const outranks = pod && this.#priorities.some((other) => other < preemptionPriority(pod))
    if (!request || !outranks || pod.spec.preemptionPolicy === 'Never') return []
    const statuses = new Map<object, ReturnType<typeof observeBudget>>()
    const budgetFor = (victim: Pod) =>
      workloads
        .get(podName(victim))
        ?.budgets.map((it) => statuses.get(it) ?? statuses.set(it, observeBudget(it)).get(it))[0]
    const podFor = (other: typeof request) => workloads.get(other.name)?.pod
    return named(
      planPreemption({ pod, request, cluster: cache.cluster, podFor, budgetFor })?.victims.map(podName) ?? [],
    )
  }
}

/** Why the workload is not replaced, if it turns out to stay on its lost machine. */
function explainStay(workload: Workload): string {
  const { unit, pod } = workload
  if (isPerMachine(workload)) return 'it is tied to its machine'
  if (!pod) return unit.spec.failover === 'none' ? 'its failover is none' : 'its machine has not confirmed fencing'
  if (isBare(workload)) return NO_CONTROLLER
  if (isStateful(workload)) return "a StatefulSet's pod waits until its machine returns or is removed"
  const isTolerated = toleratedFor(workload) === Number.POSITIVE_INFINITY
  return isTolerated ? 'it tolerates an unreachable machine' : 'pod eviction is suspended when most of a zone is lost'
}
