/** An exclusive Unit never has two processes. */
import type { FleetView, Task } from '../fleet/model.ts'

export class Exclusivity {
  readonly #fleet: FleetView
  readonly workloads = new Set<string>()

  constructor(fleet: FleetView) {
    this.#fleet = fleet
  }

  onStart({ spec: { workload } }: Task): void {
    if (!this.workloads.has(workload)) return
    const machines = this.#fleet.listTasks(workload).map(({ host }) => host.name)
    if (machines.length > 1)
      this.#fleet.report({ invariant: 'exclusive', message: `${workload} runs on ${machines.join(' and ')}` })
  }
}
