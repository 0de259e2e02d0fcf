/** When a machine is short of memory or tasks, and which workload has to give them back. Pure. */
import type { Supply } from './readings.ts'

/** A pod or a Unit, on the scale that both share. */
export interface Consumer {
  readonly used: number
  readonly requested: number
  /** A Unit has 0, like a pod without a priority class. */
  readonly priority: number
  /** False for Units, and for static and system pods. */
  readonly isEvictable: boolean
  /** Whether it has taken more memory since the machine began to run low. */
  readonly isGrowing: boolean
}

export interface MemoryState extends Supply {
  readonly freeSwap: number
  /** The eviction threshold `memory.available`. */
  readonly threshold: number
  /** The share of the recent time in which the workloads or the host's services have waited for memory. */
  readonly stallShare: number
}

/** `Exhausted` is below the threshold. `Imminent` is close to it, with stalls, or with the budget nearly used up. */
export type MemoryShortage = 'Exhausted' | 'Imminent'

export interface Verdict<T> {
  readonly consumer: T
  /** A killed workload restarts on the same machine. An evicted pod is replaced elsewhere. */
  readonly action: 'Kill' | 'Evict'
}

const MIB = 2 ** 20
const LOW_THRESHOLDS = 2
const THRASHING_STALL_SHARE = 0.4
/** A workload that exceeds its request by this share of the machine would exhaust another machine too. */
const OFFENDER_SHARE = 0.2
/** Killing a workload that exceeds its request by less would not relieve the machine. */
const NEGLIGIBLE_SHARE = 0.05
/** What the budget leaves for the host's page cache. With half as much, the agent itself stalls on its evicted code. */
const MEMORY_MARGIN = 128 * MIB
/** The page cache that the workloads keep, however much memory the host's own processes take. */
const MIN_CACHE = 32 * MIB
const TASK_MARGIN_SHARE = 0.05
const TASK_THRESHOLD_SHARE = 0.1
const MAX_CONTAINER_TASKS = 16_384
const CONTAINER_TASK_SHARE = 0.75

export function isMemoryLow({ available, threshold }: Pick<MemoryState, 'available' | 'threshold'>): boolean {
  return available < LOW_THRESHOLDS * threshold
}

/** A machine that has swap left may run well with little available memory, so only its stalls count. */
export function findMemoryShortage(state: MemoryState): MemoryShortage | undefined {
  const { available, threshold, freeSwap, stallShare } = state
  if (available + freeSwap < threshold) return 'Exhausted'
  const isBudgetUsed = available + freeSwap < MEMORY_MARGIN + MIN_CACHE
  return isMemoryLow(state) && (isBudgetUsed || stallShare >= THRASHING_STALL_SHARE) ? 'Imminent' : undefined
}

/**
 * An offender is killed, so that its leak does not travel. Without one, the machine is merely overfull, and a pod is
 * evicted in the kubelet's order. An imminent shortage stops only a workload that still grows: a large database
 * may stay that close to the threshold for good.
 */
export function chooseForMemory<T extends Consumer>(
  consumers: readonly T[],
  shortage: MemoryShortage,
  capacity: number,
): Verdict<T> | undefined {
  const excess = ({ used, requested }: T): number => used - requested
  const isOffender = (consumer: T): boolean => excess(consumer) >= OFFENDER_SHARE * capacity
  const [consumer] = consumers
    .filter((each) => each.isEvictable || excess(each) >= NEGLIGIBLE_SHARE * capacity)
    .filter(({ isGrowing }) => shortage === 'Exhausted' || isGrowing)
    .sort(
      (a, b) =>
        Number(isOffender(b)) - Number(isOffender(a)) ||
        Number(excess(b) > 0) - Number(excess(a) > 0) ||
        a.priority - b.priority ||
        excess(b) - excess(a),
    )
  return consumer && { consumer, action: consumer.isEvictable && !isOffender(consumer) ? 'Evict' : 'Kill' }
}

export function areTasksShort({ available, capacity }: Supply): boolean {
  return available < TASK_THRESHOLD_SHARE * capacity
}

/** No workload requests tasks, so this is the one with the most. */
export function chooseForTasks<T extends Pick<Consumer, 'used'>>(
  consumers: readonly T[],
  capacity: number,
): T | undefined {
  return consumers.filter(({ used }) => used >= NEGLIGIBLE_SHARE * capacity).sort((a, b) => b.used - a.used)[0]
}

/**
 * All memory that the host's own processes do not hold, less a margin. A fixed reserve would be too small for a server,
 * or refuse a workload that fits on a machine without one.
 */
export function planMemoryBudget(available: number, workloadBytes: number): number {
  return workloadBytes + Math.max(MIN_CACHE, available - MEMORY_MARGIN)
}

export function planTaskBudget({ available, capacity }: Supply, workloadTasks: number): number {
  const margin = Math.floor(TASK_MARGIN_SHARE * capacity)
  return Math.max(margin, workloadTasks + available - margin)
}

/** Leaves tasks for the other workloads. systemd limits each Unit by itself. */
export function planContainerTasks(capacity: number): number {
  return Math.min(MAX_CONTAINER_TASKS, Math.floor(CONTAINER_TASK_SHARE * capacity))
}
