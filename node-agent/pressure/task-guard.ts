/** Kills the workload that is using up the machine's tasks, and names those that have reached their own limit. */
import { areTasksShort, chooseForTasks } from './policy.ts'
import { readCgroupTasks, type Supply } from './readings.ts'
import { keyOfSubject } from './subjects.ts'
import { type GuardTools, killCgroup, type Measured } from './workloads.ts'

/** The time that a killed workload gets to exit, before another is chosen. */
const RELEASE_MS = 1_000
/** systemd's default limit is 15%, so no workload can be at its limit while the machine uses fewer tasks. */
const BUSY_SHARE = 0.1
const AT_LIMIT_SHARE = 0.95

export class TaskGuard {
  readonly #tools: GuardTools
  #waitsUntilMs = 0

  constructor(tools: GuardTools) {
    this.#tools = tools
  }

  check(tasks: Supply): void {
    const { workloads, offenders, log } = this.#tools
    if (!areTasksShort(tasks) || performance.now() < this.#waitsUntilMs) return
    this.#waitsUntilMs = performance.now() + RELEASE_MS
    const chosen = chooseForTasks(this.#measure(), tasks.capacity)
    if (chosen === undefined) return
    const { subject, largest, used } = chosen
    killCgroup(workloads.cgroups, largest.group)
    log.warn({ object: keyOfSubject(subject), used }, "a workload was using up the machine's tasks")
    offenders.report(subject, { container: largest.container, resource: 'tasks', used: String(used), action: 'Killed' })
  }

  reportThrottled({ available, capacity }: Supply): void {
    const { workloads, offenders } = this.#tools
    if (capacity - available < BUSY_SHARE * capacity) return
    for (const { subject, largest } of this.#measure()) {
      const { container, group } = largest
      const { current, limit } = readCgroupTasks(workloads.cgroups, group)
      if (current < AT_LIMIT_SHARE * limit || current < BUSY_SHARE * capacity) continue
      offenders.report(subject, { container, resource: 'tasks', used: String(current), action: 'Throttled' })
    }
  }

  #measure(): Measured[] {
    const { workloads } = this.#tools
    return workloads.measure((group) => readCgroupTasks(workloads.cgroups, group).current)
  }
}
