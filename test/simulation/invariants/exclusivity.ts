/** An exclusive Unit never has two processes. */
import type { Fleet } from '../fleet/fleet.ts'
import type { Task } from '../fleet/task.ts'

export class Exclusivity {
  readonly #fleet: Fleet
  readonly workloads = new Set<string>()

  constructor(fleet: Fleet) {
    this.#fleet = fleet
  }

  onStart({ spec: { workload } }: Task): void {
    if (!this.workloads.has(workload)) return
    const machines = this.#fleet.listTasks(workload).map(({ host }) => host.name)
    if (machines.length > 1)
      this.#fleet.report({ invariant: 'exclusive', message: `${workload} runs on ${machines.join(' and ')}` })
  }
}
