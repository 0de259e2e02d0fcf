/**
 * Simulates placements on a cluster cache that is updated incrementally between requests. Large updates yield to the
 * event loop so that the API server stays responsive.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type ClusterCache, createCluster } from '../../controllers/scheduler/cache/cluster.ts'
import { isActiveUnit } from '../../controllers/scheduler/cache/index.ts'
import { findEvictionReason } from '../../controllers/scheduler/choose.ts'
import { createRequestLookup, groupByDependency } from '../../controllers/scheduler/co-scheduling.ts'
import { placeGroup } from '../../controllers/scheduler/plan.ts'
import { asUnits } from '../../controllers/scheduler/pods.ts'
import { getPlacementRequest } from '../../controllers/scheduler/rules/placement-request.ts'
import { type Host, type PlacementRequest, POD_PREFIX } from '../../controllers/scheduler/rules/rule.ts'
import { type Diagnosis, diagnoseIn, machinesIn } from '../../controllers/scheduler/simulate.ts'
import type { Storage } from '../../controllers/scheduler/volume-claims.ts'
import { Machine, PersistentVolume, PersistentVolumeClaim, Pod, Unit } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import type { Stored, StoreView } from './predictor.ts'
import { Trial } from './trial.ts'

/** A machine name, or the reasons why no machine fits. */
export type Placement = string | Diagnosis

interface Known {
  readonly stored: Stored
  /** Undefined for inactive units and pods. */
  readonly request: PlacementRequest | undefined
  readonly machine: string
  /** The uid of its controller. */
  readonly owner: string | undefined
}

const SLICE_MS = 10
const STEPS_PER_CHECK = 32
const [MACHINE, UNIT, POD] = [Machine, Unit, Pod] as unknown as readonly [Kind, Kind, Kind]

export class PlacementSimulator {
  readonly #cluster: ClusterCache = createCluster({ isSnapshot: true })
  readonly #seen = new Map<Kind, ReadonlySet<Stored>>()
  readonly #known = new Map<string, Known>()

  /** Applies the changes since the last call. */
  async sync(store: StoreView, now: Date): Promise<void> {
    this.#cluster.setTime(now.getTime(), now.getTime())
    const slice = createSlice()
    const machines = this.#changesOf(MACHINE, store)
    const names = new Set(machines.come.map(({ name }) => name))
    for (const { name } of machines.gone) if (!names.has(name)) this.#cluster.removeMachine(name)
    for (const stored of machines.come) {
      this.#cluster.setMachine(store.read(stored) as unknown as Machine)
      if (slice.isOver) await slice.next()
    }
    const storage = storageIn(store)
    for (const { gone, come } of [this.#changesOf(UNIT, store), this.#changesOf(POD, store)]) {
      for (const stored of gone) this.#forget(nameOf(stored))
      for (const stored of come) {
        this.#put(nameOf(stored), read(stored, store, storage))
        if (slice.isOver) await slice.next()
      }
    }
    // Place the units whose machine did not exist before.
    if (machines.come.length > 0)
      for (const { request, machine } of this.#known.values()) if (request) this.#place(request, machine)
    this.#cluster.rechecks.clear()
  }

  /** An updated object appears in both lists: the old version in `gone`, the new one in `come`. */
  #changesOf(kind: Kind, store: StoreView) {
    const [before, now] = [this.#seen.get(kind) ?? NONE, new Set(store.list(kind))]
    this.#seen.set(kind, now)
    return { gone: [...before].filter((each) => !now.has(each)), come: [...now].filter((each) => !before.has(each)) }
  }

  /** Returns the objects controlled by this uid. */
  ownedBy(uid: string): Stored[] {
    return [...this.#known.values()].flatMap(({ owner, stored }) => (owner === uid ? stored : []))
  }

  placedOn(machine: string): Stored[] {
    return [...this.#known.values()].flatMap((known) => (known.machine === machine ? known.stored : []))
  }

  /** Like `place`, with the given version of a machine. */
  placeWith(machine: Readonly<Machine>, incoming: readonly Readonly<Unit>[]): ReadonlyMap<string, Placement> {
    const present = this.#cluster.getHost(machine.metadata.name)?.machine
    if (present === undefined) return new Map()
    this.#cluster.setMachine(machine)
    try {
      return this.place(incoming)
    } finally {
      this.#cluster.setMachine(present)
      this.#cluster.rechecks.clear()
    }
  }

  /** Places `incoming` as if the units named in `leaving` were gone. Bound units stay where the rules allow. */
  place(incoming: readonly Readonly<Unit>[], leaving: readonly string[] = []): ReadonlyMap<string, Placement> {
    const units = incoming.filter(isActiveUnit)
    return this.#without([...leaving, ...units.map(({ metadata }) => metadata.name)], units, () => this.#findAll(units))
  }

  /** Returns the machines that a Global unit would run on. */
  placeGlobal(parent: Readonly<Unit>, children: readonly Readonly<Unit>[]): readonly string[] {
    const present = new Set(children.filter(isActiveUnit).flatMap(({ spec }) => spec.machineName ?? []))
    const names = children.map(({ metadata }) => metadata.name)
    return this.#without([...names, parent.metadata.name], [parent], () =>
      machinesIn(this.#cluster, getPlacementRequest(parent), present),
    )
  }

  runTrial<T>(work: (trial: Trial) => T): T {
    using trial = new Trial(this.#cluster)
    return work(trial)
  }

  #findAll(units: readonly Readonly<Unit>[]): ReadonlyMap<string, Placement> {
    const cluster = this.#cluster
    const places = new Map<string, Placement>()
    const from = new Map<string, Host>()
    for (const unit of units) this.#place(getPlacementRequest(unit), unit.spec.machineName ?? '')
    const pending = units.filter((unit) => {
      const request = getPlacementRequest(unit)
      const host = cluster.hostOf(request)
      if (host && (isBoundByOwner(unit) || !findEvictionReason(request, cluster, host))) {
        places.set(request.name, host.name)
        return false
      }
      if (host) from.set(request.name, host)
      cluster.remove(request)
      return true
    })
    let diagnosis: Diagnosis | undefined
    for (const group of groupByDependency(pending.map(getPlacementRequest), createRequestLookup(pending))) {
      const host = placeGroup(group, from, cluster)
      for (const request of group) {
        // A diagnosis evaluates every machine, so only the first unschedulable unit gets one.
        diagnosis ??= host ? undefined : diagnoseIn(cluster, request, group)
        const place = host?.name ?? diagnosis
        if (place !== undefined) places.set(request.name, place)
      }
    }
    return places
  }

  /** Runs `work` with the named units replaced by `units`, then restores the cache. */
  #without<T>(names: readonly string[], units: readonly Readonly<Unit>[], work: () => T): T {
    const displaced = [...new Set(names)].flatMap((name) => this.#known.get(name)?.request ?? [])
    const requests = units.map(getPlacementRequest)
    for (const request of displaced) this.#cluster.removeRequest(request)
    for (const request of requests) this.#cluster.addRequest(request)
    try {
      return work()
    } finally {
      for (const request of requests) this.#cluster.removeRequest(request)
      for (const request of displaced) {
        this.#cluster.addRequest(request)
        this.#place(request, this.#known.get(request.name)?.machine ?? '')
      }
      this.#cluster.rechecks.clear()
    }
  }

  #place(request: PlacementRequest, machine: string): void {
    const host = machine === '' || this.#cluster.hostOf(request) ? undefined : this.#cluster.getHost(machine)
    if (host) this.#cluster.place(request, host)
  }

  #put(name: string, known: Known): void {
    this.#known.set(name, known)
    if (known.request === undefined) return
    this.#cluster.addRequest(known.request)
    this.#place(known.request, known.machine)
  }

  #forget(name: string): void {
    const request = this.#known.get(name)?.request
    if (request) this.#cluster.removeRequest(request)
    this.#known.delete(name)
  }
}

const NONE: ReadonlySet<Stored> = new Set()

/** The scheduler's name for the object. */
const nameOf = ({ name, namespace }: Stored) => (namespace === undefined ? name : `${POD_PREFIX}${namespace}/${name}`)

function read(stored: Stored, store: StoreView, storage: Storage): Known {
  const object = store.read(stored)
  const [unit] =
    stored.namespace === undefined ? [object as unknown as Unit] : asUnits([object as unknown as Pod], storage)
  return {
    stored,
    request: unit && isActiveUnit(unit) ? getPlacementRequest(unit) : undefined,
    machine: unit?.spec.machineName ?? '',
    owner: controllerUid(object),
  }
}

export function storageIn(store: StoreView): Storage {
  const reader = <T>(kind: unknown) => ({
    get: (key: string): T | undefined => {
      const [name = '', namespace] = key.split('/').toReversed()
      const stored = store.find(kind as Kind, namespace, name)
      return stored && (store.read(stored) as ApiObject as T)
    },
    list: (): T[] => [...store.list(kind as Kind)].map((stored) => store.read(stored) as ApiObject as T),
  })
  return {
    claims: reader<PersistentVolumeClaim>(PersistentVolumeClaim),
    volumes: reader<PersistentVolume>(PersistentVolume),
  }
}

/** A time slice, after which the caller should yield to the event loop. */
function createSlice() {
  let begunMs = performance.now()
  let steps = 0
  return {
    get isOver() {
      return ++steps % STEPS_PER_CHECK === 0 && performance.now() - begunMs > SLICE_MS
    },
    next: async () => {
      await nextTurn()
      begunMs = performance.now()
    },
  }
}
