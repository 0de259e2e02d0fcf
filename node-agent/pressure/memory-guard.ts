/**
 * Stops the workload that is using up the machine's memory, before the kernel has to. If the kernel was faster, it
 * names the workload that the kernel has killed.
 */
import { BACKGROUND_SLICE, WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { once } from '../../lib/util/memoize.ts'
import { pressureMessage } from '../pods/pressure/policy.ts'
import { formatAmount } from '../pods/pressure/thresholds.ts'
import { measureMemoryVolumes } from '../pods/volumes/in-memory.ts'
import type { Group } from '../stats/cgroups.ts'
import {
  chooseForMemory,
  findMemoryShortage,
  hasHostGrown,
  isMemoryLow,
  type MemoryShortage,
  type MemorySplit,
  type MemoryState,
  rankConsumers,
} from './policy.ts'
import {
  readHeldMemory,
  readMemory,
  readMemoryLimit,
  readMemoryStallMs,
  readOomKillCount,
  readSharedMemory,
} from './readings.ts'
import { keyOfSubject } from './subjects.ts'
import { type GuardTools, killCgroup, type Measured } from './workloads.ts'

type MemoryLevel = Omit<MemoryState, 'stallShare'>

interface MemoryUser extends Measured {
  /** The pod's largest volume in memory, if such volumes hold so much that killing a container would not help. */
  readonly filledVolume?: string | undefined
}

/** Measures all workloads at its first call in a check, and returns that result from then on. */
type Measure = () => readonly MemoryUser[]

/** The workload that ranked first while memory was falling fast. */
interface Suspect {
  readonly workload: Measured
  readonly atMs: number
  /** Whether the kernel has killed any process since then. */
  isKillSeen: boolean
}

const MIB = 2 ** 20
/** At the guard's pace, a fast leak is seen at least once below this level, before the kernel kills it. */
const SUSPECT_LEVEL = 500 * MIB
const SUSPECT_MS = 30_000
const STALL_WINDOW_MS = 2_000
const GROWTH_WINDOW_MS = 60_000
const MIN_GROWTH_BYTES = 8 * MIB
const FILLED_VOLUME_SHARE = 0.25
const MIN_BACKGROUND_BYTES = 16 * MIB
/** The time that a killed or evicted workload gets to release its memory, before another is chosen. */
const RELEASE_MS = { Kill: 1_000, Evict: 5_000 } as const
/** An overfull machine stays so, whereas the memory of a process that is exiting belongs to no workload for a moment. */
const EVICTION_DELAY_MS = 3_000
/** While nothing can be stopped, measuring every workload at each check would only add load. */
const IDLE_SHORTAGE_MS = 500

export class MemoryGuard {
  readonly #tools: GuardTools
  #stalls: { readonly atMs: number; readonly totalsMs: readonly number[]; readonly share: number } | undefined
  /** How memory was divided when it became low. */
  #onset: MemorySplit | undefined
  /** What each workload used then, or up to a minute ago. */
  #baseline: { readonly atMs: number; readonly used: ReadonlyMap<string, number> } | undefined
  #suspect: Suspect | undefined
  #lastAvailable = 0
  /** The kernel's count of kills, as last read. It is not followed while the machine has plenty of memory. */
  #oomKills: number | undefined
  #shortSinceMs: number | undefined
  #waitsUntilMs = 0

  constructor(tools: GuardTools) {
    this.#tools = tools
  }

  check(memory: MemoryLevel): void {
    const nowMs = performance.now()
    if (this.#suspect && nowMs - this.#suspect.atMs > SUSPECT_MS) this.#suspect = undefined
    if (this.#suspect || memory.available < SUSPECT_LEVEL || isMemoryLow(memory)) this.#pollKernelKills()
    else this.#oomKills = undefined
    this.#reportKernelKill()
    const measure: Measure = once(() => this.#measure())
    this.#noteSuspect(memory, measure, nowMs)
    if (isMemoryLow(memory)) this.#checkLowMemory({ ...memory, stallShare: this.#measureStalls(nowMs) }, measure, nowMs)
    else this.#forgetLowMemory()
  }

  #forgetLowMemory(): void {
    this.#stalls = undefined
    this.#onset = undefined
    this.#baseline = undefined
    this.#shortSinceMs = undefined
  }

  #wait(durationMs: number): void {
    this.#waitsUntilMs = performance.now() + durationMs
  }

  #measure(): MemoryUser[] {
    const measured = this.#tools.workloads.measure((group) => this.#readUsedMemory(group))
    return measured.map((workload) => this.#addMemoryVolumes(workload))
  }

  /** The files that earlier runs of its containers have written are in no cgroup of the pod. */
  #addMemoryVolumes(workload: Measured): MemoryUser {
    const { subject, members, sandboxPid } = workload
    if (sandboxPid === undefined || 'unit' in subject) return workload
    const { cgroups } = this.#tools.workloads
    const volumes = [...measureMemoryVolumes(subject.pod, sandboxPid)].sort(([, a], [, b]) => b - a)
    const fileBytes = volumes.reduce((sum, [, bytes]) => sum + bytes, 0)
    const countedBytes = members.reduce((sum, { group }) => sum + readSharedMemory(cgroups, group), 0)
    const used = workload.used + Math.max(0, fileBytes - countedBytes)
    return { ...workload, used, filledVolume: fileBytes >= FILLED_VOLUME_SHARE * used ? volumes[0]?.[0] : undefined }
  }

  #readUsedMemory(group: Group): number {
    const { residentBytes, swapBytes } = readHeldMemory(this.#tools.workloads.cgroups, group)
    return residentBytes + swapBytes
  }

  #measureStalls(nowMs: number): number {
    const { workloads } = this.#tools
    const last = this.#stalls
    if (last && nowMs - last.atMs < STALL_WINDOW_MS) return last.share
    const slices = [workloads.findSlice(WORKLOAD_SLICE), workloads.findSlice('system.slice')]
    const totalsMs = slices.map((slice) => readMemoryStallMs(workloads.cgroups, slice))
    const shares = last?.totalsMs.map((before, index) => ((totalsMs[index] ?? 0) - before) / (nowMs - last.atMs))
    this.#stalls = { atMs: nowMs, totalsMs, share: Math.max(0, ...(shares ?? [])) }
    return this.#stalls.share
  }

  #checkLowMemory(memory: MemoryState, measure: Measure, nowMs: number): void {
    const shortage = findMemoryShortage(memory)
    this.#shortSinceMs = shortage ? (this.#shortSinceMs ?? nowMs) : undefined
    if (shortage && nowMs >= this.#waitsUntilMs) this.#relieve(shortage, memory, measure)
    if (this.#baseline && nowMs - this.#baseline.atMs < GROWTH_WINDOW_MS) return
    const measured = measure()
    this.#onset ??= splitMemory(memory, measured)
    this.#baseline = { atMs: nowMs, used: new Map(measured.map((each) => [keyOfSubject(each.subject), each.used])) }
  }

  /** Flotilla's own work yields first. It reports its failure itself, and is retried. */
  #killBackgroundWork(): boolean {
    const { workloads, log } = this.#tools
    const { cgroups } = workloads
    const background = workloads.findSlice(WORKLOAD_SLICE, BACKGROUND_SLICE)
    const { residentBytes } = readHeldMemory(cgroups, background)
    if (residentBytes < MIN_BACKGROUND_BYTES || cgroups.listProcesses(background).length === 0) return false
    log.warn({ residentBytes }, 'memory is short, killing the background work')
    killCgroup(cgroups, background)
    this.#wait(RELEASE_MS.Kill)
    return true
  }

  #relieve(shortage: MemoryShortage, memory: MemoryState, measure: Measure): void {
    const { workloads } = this.#tools
    const { available, capacity, threshold } = memory
    const consumers = measure().map((each) => ({ ...each, isGrowing: this.#isGrowing(each) }))
    const isHostCause = this.#onset !== undefined && hasHostGrown(this.#onset, splitMemory(memory, consumers))
    const verdict = chooseForMemory(consumers, shortage, capacity, isHostCause)
    const isUrgent = verdict !== undefined || shortage === 'Exhausted'
    if (isUrgent && this.#killBackgroundWork()) return
    if (verdict === undefined) {
      if (this.#baseline) this.#wait(IDLE_SHORTAGE_MS)
      return
    }
    // The kernel may have killed the offender during the measurement. The workload that ranks first is then innocent.
    if (this.#pollKernelKills() || !findMemoryShortage({ ...memory, ...readMemory(workloads.cgroups) })) return
    const { consumer, action } = verdict
    if (action === 'Evict' && performance.now() - (this.#shortSinceMs ?? 0) < EVICTION_DELAY_MS) return
    const { subject, members, largest, isEvictable, filledVolume } = consumer
    // Without root, the agent can stop a container only through Docker.
    const evicts = action === 'Evict' || (isEvictable && process.getuid?.() !== 0)
    if (evicts && 'pod' in subject) {
      workloads.evict(subject.pod, pressureMessage({ signal: 'memory.available', available, threshold }))
      this.#wait(RELEASE_MS.Evict)
      return
    }
    for (const { group } of filledVolume === undefined ? [largest] : members) killCgroup(workloads.cgroups, group)
    this.#wait(RELEASE_MS.Kill)
    this.#reportKill(consumer, filledVolume)
  }

  /** False until there is a baseline. A workload that has started since the baseline has grown from zero. */
  #isGrowing({ subject, used }: Measured): boolean {
    if (this.#baseline === undefined) return false
    return used - (this.#baseline.used.get(keyOfSubject(subject)) ?? 0) >= MIN_GROWTH_BYTES
  }

  #reportKill({ subject, largest, used: usedBytes }: Measured, volume?: string): void {
    const { offenders, log } = this.#tools
    const used = formatAmount('memory.available', usedBytes)
    this.#suspect = undefined
    log.warn({ object: keyOfSubject(subject), used }, "a workload was using up the machine's memory")
    offenders.report(subject, { container: largest.container, volume, resource: 'memory', used, action: 'Killed' })
  }

  /** Whether the kernel has killed a process since the last call. */
  #pollKernelKills(): boolean {
    const before = this.#oomKills
    this.#oomKills = readOomKillCount()
    if (before === undefined || before === this.#oomKills) return false
    if (this.#suspect) this.#suspect.isKillSeen = true
    this.#wait(RELEASE_MS.Kill)
    return true
  }

  /** A fast leak can reach the budget between two checks. By then its cgroup is gone, so it is measured beforehand. */
  #noteSuspect({ available, capacity }: MemoryLevel, measure: Measure, nowMs: number): void {
    const { cgroups } = this.#tools.workloads
    const isFalling = this.#lastAvailable - available >= MIN_GROWTH_BYTES
    this.#lastAvailable = available
    if (!isFalling || available >= SUSPECT_LEVEL || nowMs < this.#waitsUntilMs) return
    const unlimited = measure().filter(({ largest }) => readMemoryLimit(cgroups, largest.group) >= capacity)
    const [workload] = rankConsumers(unlimited, capacity)
    this.#suspect = workload && { workload, atMs: nowMs, isKillSeen: false }
  }

  /** The kernel log would name the victim, but a machine that is a container cannot read it. */
  #reportKernelKill(): void {
    if (!this.#suspect?.isKillSeen) return
    const { workload } = this.#suspect
    const remaining = workload.members.reduce((sum, { group }) => sum + this.#readUsedMemory(group), 0)
    if (remaining <= workload.used / 2) this.#reportKill(workload)
  }
}

function splitMemory({ available }: MemoryLevel, workloads: readonly Measured[]): MemorySplit {
  return { available, workloadBytes: workloads.reduce((sum, { used }) => sum + used, 0) }
}
