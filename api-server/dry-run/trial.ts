/** Starts and stops units on a cluster cache one by one, and then restores the cache. */
import type { ClusterCache } from '../../controllers/scheduler/cache/cluster.ts'
import { placeGroup } from '../../controllers/scheduler/plan.ts'
import { getPlacementRequest } from '../../controllers/scheduler/rules/placement-request.ts'
import type { Host, PlacementRequest } from '../../controllers/scheduler/rules/rule.ts'
import { diagnoseIn, type MachineVerdict } from '../../controllers/scheduler/simulate.ts'
import type { Unit } from '../../crds/unit/unit.ts'

export class Trial {
  readonly #cluster: ClusterCache
  readonly #added = new Set<PlacementRequest>()
  readonly #stopped = new Map<PlacementRequest, Host>()

  constructor(cluster: ClusterCache) {
    this.#cluster = cluster
  }

  /** Places a new unit where the scheduler would. Returns that machine, or undefined if none fits. */
  start(unit: Readonly<Unit>): string | undefined {
    return placeGroup([this.#add(unit)], new Map(), this.#cluster)?.name
  }

  /** Evaluates every machine for a new unit that has not started. */
  diagnose(unit: Readonly<Unit>): readonly MachineVerdict[] {
    const request = this.#add(unit)
    return diagnoseIn(this.#cluster, request, [request]).machines
  }

  stop(name: string): void {
    const request = this.#cluster.getRequest(name)
    const host = request && this.#cluster.hostOf(request)
    if (request === undefined || host === undefined) return
    this.#cluster.remove(request)
    if (!this.#added.has(request)) this.#stopped.set(request, host)
  }

  [Symbol.dispose](): void {
    for (const request of this.#added) this.#cluster.removeRequest(request)
    for (const [request, host] of this.#stopped) this.#cluster.place(request, host)
    this.#cluster.rechecks.clear()
  }

  #add(unit: Readonly<Unit>): PlacementRequest {
    const request = getPlacementRequest(unit)
    if (!this.#added.has(request)) this.#cluster.addRequest(request)
    this.#added.add(request)
    return request
  }
}
