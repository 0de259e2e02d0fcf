/** Keeps the limits of the workloads' slice in step with what the rest of the machine uses. */
import { join } from 'node:path'
import { WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import type { Cgroups, Group } from '../stats/cgroups.ts'
import type { Budget, Slices } from '../units/driver.ts'
import { planMemoryBudget, planTaskBudget } from './policy.ts'
import { readCgroupTasks, readHeldMemory, readMemory, readTasks } from './readings.ts'

/** A limit is changed if it is off by this share of what is available, because each change is work for systemd. */
const TOLERANCE_SHARE = 1 / 16
const MIN_MEMORY_TOLERANCE = 16 * 2 ** 20
const MIN_TASK_TOLERANCE = 16

/** Returns a function to call periodically. It rejects while systemd is unreachable. */
export function createBudgetKeeper(slices: Slices, cgroups: Cgroups): () => Promise<void> {
  const workloads: Group = () => join(slices.root, WORKLOAD_SLICE)
  let applied: Budget | undefined
  return async () => {
    if (applied === undefined) await slices.prepare()
    const memory = readMemory(cgroups)
    const tasks = readTasks(cgroups)
    // In this order, a growing workload can only make the budget too large.
    const budget: Budget = {
      memoryBytes: planMemoryBudget(memory.available, readHeldMemory(cgroups, workloads).residentBytes),
      tasks: planTaskBudget(tasks, readCgroupTasks(cgroups, workloads).current),
    }
    const isClose = (name: keyof Budget, available: number, minimum: number): boolean =>
      applied !== undefined && Math.abs(budget[name] - applied[name]) < Math.max(minimum, TOLERANCE_SHARE * available)
    const isMemoryClose = isClose('memoryBytes', memory.available, MIN_MEMORY_TOLERANCE)
    if (isMemoryClose && isClose('tasks', tasks.available, MIN_TASK_TOLERANCE)) return
    await slices.setBudget(budget)
    applied = budget
  }
}
