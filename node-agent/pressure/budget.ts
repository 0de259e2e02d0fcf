/** Keeps the limits of the workloads' slice in step with what the rest of the machine uses. */
import { join } from 'node:path'
import type { Logger } from 'pino'
import { WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import type { Cgroups, Group } from '../stats/cgroups.ts'
import type { Budget, Slices } from '../units/driver.ts'
import { planMemoryBudget, planTaskBudget } from './policy.ts'
import { readCgroupTasks, readHeldMemory, type Supply } from './readings.ts'

/** A limit is changed if it is off by this share of what is available, because each change is work for systemd. */
const TOLERANCE_SHARE = 1 / 16
const MIN_MEMORY_TOLERANCE = 16 * 2 ** 20
const MIN_TASK_TOLERANCE = 16
const MIN_INTERVAL_MS = 1_000
const RETRY_MS = 10_000

/** Returns a function to call with each new reading. It does not wait for systemd, which may be slow just then. */
export function createBudgetKeeper(
  slices: Slices,
  cgroups: Cgroups,
  log: Logger,
): (memory: Supply, tasks: Supply) => void {
  const workloads: Group = () => join(slices.root, WORKLOAD_SLICE)
  let applied: Budget | undefined
  let dueAtMs = 0

  async function apply(budget: Budget): Promise<void> {
    dueAtMs = Number.POSITIVE_INFINITY
    try {
      if (applied === undefined) await slices.prepare()
      await slices.setBudget(budget)
      applied = budget
      dueAtMs = performance.now() + MIN_INTERVAL_MS
    } catch (err) {
      log.warn({ err }, "failed to set the workloads' budget")
      dueAtMs = performance.now() + RETRY_MS
    }
  }

  return (memory, tasks) => {
    if (performance.now() < dueAtMs) return
    dueAtMs = performance.now() + MIN_INTERVAL_MS
    // The workloads are read after the supply, so one that is growing can only make the budget too large.
    const budget: Budget = {
      memoryBytes: planMemoryBudget(memory.available, readHeldMemory(cgroups, workloads).residentBytes),
      tasks: planTaskBudget(tasks, readCgroupTasks(cgroups, workloads).current),
    }
    const isClose = (name: keyof Budget, available: number, minimum: number): boolean =>
      applied !== undefined && Math.abs(budget[name] - applied[name]) < Math.max(minimum, TOLERANCE_SHARE * available)
    const isMemoryClose = isClose('memoryBytes', memory.available, MIN_MEMORY_TOLERANCE)
    if (!isMemoryClose || !isClose('tasks', tasks.available, MIN_TASK_TOLERANCE)) void apply(budget)
  }
}
