/** When a machine is short of memory or tasks, and which workload has to give them back. Pure. */
import type { Supply } from './readings.ts'

/** A pod or a Unit, on the scale that both share. */
export interface Usage {
  readonly used: number
  readonly requested: number
  /** A Unit has 0, like a pod without a priority class. */
  readonly priority: number
}

export interface Consumer extends Usage {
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

/** The machine's available memory, and what its workloads use together. */
export interface MemorySplit {
  readonly available: number
  readonly workloadBytes: number
}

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
const MIN_ATTRIBUTED_LOSS = 32 * MIB
const MAX_BYSTANDER_SHARE = 0.2
const TASK_MARGIN_SHARE = 0.05
const TASK_THRESHOLD_SHARE = 0.1
const MAX_CONTAINER_TASKS = 16_384
const CONTAINER_TASK_SHARE = 0.75

/** Below this level, the guard measures stalls and growth. */
export function lowMemoryLevel({ threshold }: Pick<MemoryState, 'threshold'>): number {
  return LOW_THRESHOLDS * threshold
}

export function isMemoryLow(state: Pick<MemoryState, 'available' | 'threshold'>): boolean {
  return state.available < lowMemoryLevel(state)
}

/** A machine that has swap left may run well with little available memory, so only its stalls count. */
export function findMemoryShortage(state: MemoryState): MemoryShortage | undefined {
  const { available, threshold, freeSwap, stallShare } = state
  if (available + freeSwap < threshold) return 'Exhausted'
  const isBudgetUsed = available + freeSwap < MEMORY_MARGIN + MIN_CACHE
  return isMemoryLow(state) && (isBudgetUsed || stallShare >= THRASHING_STALL_SHARE) ? 'Imminent' : undefined
}

/** Whether the host's own processes have taken nearly all the memory that the machine has lost since `before`. */
export function hasHostGrown(before: MemorySplit, now: MemorySplit): boolean {
  const lost = before.available - now.available
  return lost >= MIN_ATTRIBUTED_LOSS && now.workloadBytes - before.workloadBytes < MAX_BYSTANDER_SHARE * lost
}

function excessOf({ used, requested }: Usage): number {
  return used - requested
}

function isOffender(usage: Usage, capacity: number): boolean {
  return excessOf(usage) >= OFFENDER_SHARE * capacity
}

/**
 * The first is stopped first. Offenders rank by their excess alone, so that no priority protects a leak. The others
 * follow in the kubelet's order: those that exceed their request, then the lowest priority, then the largest excess.
 */
export function rankConsumers<T extends Usage>(consumers: readonly T[], capacity = Number.POSITIVE_INFINITY): T[] {
  const byExcess = (a: T, b: T): number => excessOf(b) - excessOf(a)
  const inKubeletOrder = (a: T, b: T): number =>
    Number(excessOf(b) > 0) - Number(excessOf(a) > 0) || a.priority - b.priority || byExcess(a, b)
  const offenders = consumers.filter((each) => isOffender(each, capacity))
  const others = consumers.filter((each) => !isOffender(each, capacity))
  return [...offenders.sort(byExcess), ...others.sort(inKubeletOrder)]
}

/**
 * An offender is killed, so that its leak does not travel. Without one, the machine is merely overfull, and a pod is
 * evicted. An imminent shortage stops only a workload that still grows: a large database may stay that close to the
 * threshold for good. If the host has caused the shortage, no workload is an offender.
 */
export function chooseForMemory<T extends Consumer>(
  consumers: readonly T[],
  shortage: MemoryShortage,
  capacity: number,
  isHostCause = false,
): Verdict<T> | undefined {
  const candidates = consumers
    .filter((each) => each.isEvictable || excessOf(each) >= NEGLIGIBLE_SHARE * capacity)
    .filter(({ isGrowing }) => shortage === 'Exhausted' || isGrowing)
  const scale = isHostCause ? Number.POSITIVE_INFINITY : capacity
  const [consumer] = rankConsumers(candidates, scale)
  return consumer && { consumer, action: consumer.isEvictable && !isOffender(consumer, scale) ? 'Evict' : 'Kill' }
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
