/**
 * Reads the machine's free memory and tasks, as often as a fast leak requires, and passes them to the guards and the
 * budget. docs/design/confinement.md has the reasons.
 */
import type { Runnable } from '../../lib/controller/runnable.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { parseThresholds, resolveThreshold } from '../pods/pressure/thresholds.ts'
import { createBudgetKeeper } from './budget.ts'
import { MemoryGuard } from './memory-guard.ts'
import { lowMemoryLevel } from './policy.ts'
import { readMemory, readTasks } from './readings.ts'
import { TaskGuard } from './task-guard.ts'
import type { GuardTools } from './workloads.ts'

export interface GuardOptions extends GuardTools {
  readonly evictionHard?: string | undefined
}

const FAST_LEAK_BYTES_PER_MS = (2_000 * 2 ** 20) / 1_000
const MIN_CHECK_MS = 100
const MAX_CHECK_MS = 10_000

export function guardRunnable(options: GuardOptions): Runnable {
  const { workloads, offenders, log } = options
  const { cgroups, slices } = workloads
  const limits = parseThresholds(options.evictionHard).find(({ signal }) => signal === 'memory.available')
  const memoryGuard = new MemoryGuard(options)
  const taskGuard = new TaskGuard(options)
  const adjustBudget = slices && createBudgetKeeper(slices, cgroups, log)
  let reviewedAtMs = Number.NEGATIVE_INFINITY

  /** Returns the delay until the next check. */
  function check(): number {
    const supply = readMemory(cgroups)
    const memory = { ...supply, threshold: resolveThreshold(limits ?? { amount: 0 }, supply.capacity) }
    const tasks = readTasks(cgroups)
    adjustBudget?.(memory, tasks)
    memoryGuard.check(memory)
    taskGuard.check(tasks)
    if (performance.now() - reviewedAtMs >= MAX_CHECK_MS) {
      reviewedAtMs = performance.now()
      offenders.prune(workloads.listPresent())
      taskGuard.reportThrottled(tasks)
    }
    const untilLowMs = (memory.available - lowMemoryLevel(memory)) / FAST_LEAK_BYTES_PER_MS
    return Math.max(MIN_CHECK_MS, Math.min(MAX_CHECK_MS, untilLowMs))
  }

  return {
    name: 'memory and tasks',
    start: async (signal) => {
      let delayMs = MAX_CHECK_MS
      do {
        try {
          delayMs = check()
        } catch (err) {
          log.warn({ err }, 'failed to check the memory and tasks')
          delayMs = MAX_CHECK_MS
        }
      } while (await sleep(systemClock, delayMs, signal))
      await offenders.flush()
    },
  }
}
