/** The fleet never stops a ready process that a disruption budget needs. */
import type { FleetView, Task } from '../fleet/model.ts'

export class Budgets {
  readonly #fleet: FleetView
  /** By workload. */
  readonly minAvailable = new Map<string, number>()
  #isSuspended = false

  constructor(fleet: FleetView) {
    this.#fleet = fleet
  }

  /** For a disruption that budgets do not govern, such as the loss of a machine. It lasts until the fleet converges. */
  suspend(): void {
    this.#isSuspended = true
  }

  resume(): void {
    this.#isSuspended = false
  }

  onStop({ spec: { name, workload } }: Task): void {
    const required = this.minAvailable.get(workload) ?? 0
    const ready = this.#fleet.listTasks(workload).filter(({ state }) => state === 'ready')
    if (this.#isSuspended || ready.length >= required) return
    const message = `stopping ${name} leaves ${ready.length} ready replicas, and the budget requires ${required}`
    this.#fleet.report({ invariant: 'budget', message })
  }
}
