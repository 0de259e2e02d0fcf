/** A copy of the fleet in the scheduler's own cache, on which workloads can be moved and budgets evaluated. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import * as kinds from '../crds/index.ts'
import type { ApiObject, Kind, ObjectOf } from '../crds/kind/kind.ts'
import { controllerOf } from '../crds/kind/owners.ts'
import { findDrainGroups } from '../crds/machine/drain.ts'
import { keyOf } from '../lib/client/informer.ts'
import * as disruption from '../lib/domain/workloads/disruption.ts'
import { isPodAvailable } from '../lib/domain/workloads/pod-state.ts'
import { type FindMachine, isPodCutOff, isUnitCutOff } from '../lib/domain/workloads/reachability.ts'
import { isUnitAvailable } from '../lib/domain/workloads/unit-state.ts'
import { createBudget } from './drain/budget.ts'
import { createLastReplicaGuard, type FindReplicas, workloadKey } from './drain/last-replica.ts'
import { type StartFirstContext, startsFirst } from './drain/start-first.ts'
import { createCache, isActiveUnit } from './scheduler/cache/index.ts'
import { selectBestHost } from './scheduler/choose.ts'
import { asUnits } from './scheduler/pods.ts'
import { requiredLabel } from './scheduler/rules/placed-pods.ts'
import { getPlacementRequest } from './scheduler/rules/placement-request.ts'

type Budget = kinds.PodDisruptionBudget

export interface Workload {
  /** The scheduler's name for the stored object, and its view of it. */
  readonly name: string
  readonly unit: kinds.Unit
  readonly pod: kinds.Pod | undefined
  /** The replicas of its controller or template, including itself. */
  readonly replicas: readonly Workload[]
  readonly budgets: Budget[]
  /** '' while it is on no machine. A pod also stands for its replacement. */
  machine: string
}

export function isWorkloadAvailable({ unit, pod }: Pick<Workload, 'unit' | 'pod'>): boolean {
  return pod ? isPodAvailable(pod) : isUnitAvailable(unit)
}

const { Machine, Unit, Pod, PodDisruptionBudget, PersistentVolume, PersistentVolumeClaim } = kinds
const OWNERS: Kind[] = [kinds.Deployment, kinds.ReplicaSet, kinds.ReplicationController, kinds.StatefulSet, kinds.Job]
export const FLEET_KINDS = [Machine, Unit, Pod, PodDisruptionBudget, PersistentVolume, PersistentVolumeClaim, ...OWNERS]
const SLICE_MS = 10
/** The simulation schedules at once, so a pod that has no machine fits on none. */
const NOT_RUNNING: kinds.Pod['status'] = { conditions: [{ type: 'PodScheduled', status: 'False' }] }

export class SimulatedFleet {
  readonly cache = createCache()
  readonly now = new Date()
  readonly workloads = new Map<string, Workload>()
  /** The machines that the simulation has turned off. */
  readonly lost = new Set<string>()
  readonly #objects = new Map<Kind, Map<string, unknown>>()
  readonly #members = new Map<Budget, readonly Workload[]>()
  readonly #podsByWorkload = new Map<string | undefined, Workload[]>()
  #signal: AbortSignal | undefined
  #sliceEndMs = 0

  /** `objects` must include `FLEET_KINDS`. Long operations reject once `signal` has aborted. */
  async load(
    objects: readonly (readonly [Kind, Iterable<Pick<ApiObject, 'metadata'>>])[],
    signal: AbortSignal,
  ): Promise<this> {
    this.#signal = signal
    for (const [kind] of objects) this.#objects.set(kind, new Map())
    for (const [kind, all] of objects) await this.forEach(all, (it) => this.#objects.get(kind)?.set(keyOf(it), it))
    this.cache.setTime(this.now.getTime(), this.now.getTime())
    for (const machine of this.list(Machine)) this.cache.setMachine(machine)
    const groups = new Map<string, Workload[]>()
    const add = (unit: kinds.Unit | undefined, pod?: kinds.Pod): void => {
      if (!unit || !isActiveUnit(unit) || unit.metadata.deletionTimestamp) return
      const group = controllerOf(unit.metadata)?.uid ?? getPlacementRequest(unit).group
      const replicas = groups.get(group) ?? []
      const workload = {
        name: unit.metadata.name,
        unit,
        pod,
        replicas,
        budgets: [],
        machine: unit.spec.machineName ?? '',
      }
      groups.set(group, replicas)
      replicas.push(workload)
      this.workloads.set(workload.name, workload)
      if (pod) this.#podReplicas(pod).push(workload)
      if (workload.machine) this.cache.setUnit(unit)
    }
    const read = <K extends Kind>(of: K) => ({ get: (key: string) => this.get(of, key), list: () => this.list(of) })
    const storage = { claims: read(PersistentVolumeClaim), volumes: read(PersistentVolume) }
    await this.forEach(this.list(Unit), (unit) => add(unit))
    await this.forEach(this.list(Pod), (pod) => {
      // A replacement gets new ephemeral volumes.
      const volumes = pod.spec.volumes?.filter(({ ephemeral }) => !ephemeral)
      add(asUnits([{ ...pod, spec: { ...pod.spec, volumes } }], storage)[0], pod)
    })
    this.cache.cluster.rechecks.clear()
    await this.#matchBudgets()
    return this
  }

  async #matchBudgets(): Promise<void> {
    const byLabelValue = new Map<string, Set<Workload>>()
    for (const each of this.workloads.values())
      for (const value of ['', ...Object.values(each.unit.metadata.labels ?? {})])
        byLabelValue.set(value, (byLabelValue.get(value) ?? new Set()).add(each))
    await this.forEach(this.list(PodDisruptionBudget), (budget) => {
      const candidates = byLabelValue.get(requiredLabel(budget.spec?.selector)?.[1] ?? '') ?? []
      const members = [...candidates].filter(({ unit }) => covers(budget, unit))
      for (const each of members) each.budgets.push(budget)
      this.#members.set(budget, members)
    })
  }

  /** Yields to the event loop between time slices. */
  async forEach<T>(items: Iterable<T>, work: (item: T) => unknown): Promise<void> {
    for (const item of items) {
      if (performance.now() > this.#sliceEndMs) {
        await nextTurn()
        this.#sliceEndMs = performance.now() + SLICE_MS
      }
      this.#signal?.throwIfAborted()
      await work(item)
    }
  }

  readonly list = <K extends Kind>(kind: K) => [...(this.#objects.get(kind)?.values() ?? [])] as ObjectOf<K>[]
  /** `key` is `NAME` or `NAMESPACE/NAME`. */
  readonly get = <K extends Kind>(kind: K, key = '') => this.#objects.get(kind)?.get(key) as ObjectOf<K> | undefined
  readonly named = (names: readonly string[]): Workload[] => names.flatMap((name) => this.workloads.get(name) ?? [])
  readonly on = (host: string) =>
    this.named([...(this.cache.cluster.getHost(host)?.requests ?? [])].map((it) => it.name))
  readonly isRunning = ({ machine }: Workload): boolean => machine !== '' && !this.lost.has(machine)

  /** The objects on their current machines. A workload is assumed to be as healthy after a move as before it. */
  current(workloads: readonly Workload[]): { units: kinds.Unit[]; pods: kinds.Pod[] } {
    const [units, pods]: [kinds.Unit[], kinds.Pod[]] = [[], []]
    for (const workload of workloads) {
      const [{ unit, pod, machine: machineName }, isUp] = [workload, this.isRunning(workload)]
      if (pod)
        pods.push({ ...pod, spec: { ...pod.spec, nodeName: machineName }, status: isUp ? pod.status : NOT_RUNNING })
      else
        units.push({
          ...unit,
          spec: { ...unit.spec, machineName },
          status: isUp ? { ...unit.status, machineName } : {},
        })
    }
    return { units, pods }
  }

  /** With '', the scheduler ignores the workload unless `isPending` is set. */
  bind(workload: Workload, machineName: string, isPending = false): void {
    const { name, unit } = workload
    workload.machine = machineName
    const status = { state: unit.status?.state }
    if (machineName || isPending) this.cache.setUnit({ ...unit, spec: { ...unit.spec, machineName }, status })
    else this.cache.removeUnit(name)
    this.cache.forget(name)
  }

  /** The pod's controller, if it is a built-in one other than a DaemonSet. */
  ownerOf({ pod }: Workload) {
    const { kind, apiVersion, name } = (pod && controllerOf(pod.metadata)) ?? {}
    const type = OWNERS.find((each) => each.kind === kind && each.apiVersion === apiVersion)
    return type && (this.get(type, `${pod?.metadata.namespace}/${name}`) as kinds.ReplicaSet | undefined)
  }

  /** The units that a drain would evict together, and why it would not. */
  unitGroupsOn(machine: string) {
    const groups = findDrainGroups(machine, this.current(this.on(machine)).units)
    return groups.map((group) => ({ ...group, members: this.named(group.units.map(({ metadata }) => metadata.name)) }))
  }

  readonly #findMachine: FindMachine = (name) => this.get(Machine, name)

  /** Whether other machines cannot reach the workload on its current machine. */
  isCutOff({ unit, pod, machine }: Workload): boolean {
    const findCurrent: FindMachine = () => this.#findMachine(machine)
    return pod ? isPodCutOff(pod, findCurrent) : isUnitCutOff(unit, findCurrent)
  }

  readonly observeBudget = (budget: Budget) => disruption.observeBudget(budget, this.#contextOf(budget), this.now)
  readonly #contextOf = (budget: Budget): disruption.BudgetContext => ({
    find: this.#ownersIn(budget.metadata.namespace),
    findMachine: this.#findMachine,
    ...this.current(this.#members.get(budget) ?? []),
  })

  #ownersIn(namespace: string | undefined): disruption.BudgetContext['find'] {
    return (kind, name) => this.get(kind, kind === Unit ? name : `${namespace}/${name}`) as ApiObject | undefined
  }

  #podReplicas(pod: kinds.Pod): Workload[] {
    const replicas = this.#podsByWorkload.get(workloadKey(pod)) ?? []
    this.#podsByWorkload.set(workloadKey(pod), replicas)
    return replicas
  }

  readonly #findReplicas: FindReplicas = (pod) => {
    const scale = disruption.scaleFor(pod.metadata, { find: this.#ownersIn(pod.metadata.namespace) })
    return scale && { desired: scale.replicas, pods: this.current(this.#podReplicas(pod)).pods }
  }

  /** Whether a drain would keep the pod running until its replacement is available. */
  startsFirst(workload: Workload, rule = startsFirst): boolean {
    const [pod] = this.current([workload]).pods
    const request = this.cache.cluster.getRequest(workload.name)
    if (pod === undefined || request === undefined) return false
    const context: StartFirstContext = {
      find: this.#ownersIn(pod.metadata.namespace),
      claims: { get: (key) => this.get(PersistentVolumeClaim, key) },
      budgets: workload.budgets,
      replicas: this.current(this.#podReplicas(pod)).pods,
    }
    // The pod still occupies its machine, which may keep its replacement out of the whole zone.
    return rule(pod, context) && selectBestHost(request, this.cache.cluster) !== undefined
  }

  /** The limit that forbids evicting one pod or a group of units, as the eviction API or a drain would report it. */
  findBlocker(group: readonly Workload[]): string | undefined {
    const [{ pod, budgets }] = group as [Workload]
    const setOf = ({ metadata }: kinds.Unit) => {
      const parent = this.get(Unit, controllerOf(metadata)?.name)
      return parent && { parent, children: () => this.current(this.workloads.get(metadata.name)?.replicas ?? []).units }
    }
    const budgetsOf = ({ metadata }: kinds.Unit) => this.workloads.get(metadata.name)?.budgets ?? []
    const lookups = {
      setOf,
      budgetsOf,
      contextOf: this.#contextOf,
      findReplicas: this.#findReplicas,
      findMachine: this.#findMachine,
    }
    if (!pod) return createBudget(lookups, this.now).claim(this.current(group).units)
    if (budgets.length === 0) return createLastReplicaGuard(lookups).claim(this.current(group).pods)
    const [budget, another] = disruption.canIgnoreBudget(pod) ? [] : budgets
    if (!budget || another) return another && 'it has more than one disruption budget'
    const status = this.observeBudget(budget)
    if (status.disruptionsAllowed > 0 || disruption.canEvictUnready(budget, pod, status)) return undefined
    if (disruption.canEvictCutOff(budget, pod, this.#contextOf(budget), this.now)) return undefined
    return `the disruption budget ${budget.metadata.name} needs ${status.desiredHealthy} and has ${status.currentHealthy}`
  }
}

const covers = (budget: Budget, unit: ApiObject): boolean =>
  budget.metadata.namespace === (unit.metadata.namespace ?? 'default') && disruption.budgetSelects(budget, unit)
