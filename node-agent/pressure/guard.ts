/**
 * Stops the workload that is using up the machine's memory or tasks, before the kernel has to. The kernel's limits on
 * the workloads' slice remain as a backstop. docs/design/confinement.md has the reasons.
 */
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Unit } from '../../crds/unit/unit.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { BACKGROUND_SLICE, WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { pressureMessage } from '../pods/pressure/policy.ts'
import { formatAmount, parseThresholds, resolveThreshold } from '../pods/pressure/thresholds.ts'
import { type Cgroups, type Group, openCgroups } from '../stats/cgroups.ts'
import type { Slices } from '../units/driver.ts'
import { createBudgetKeeper } from './budget.ts'
import { keyOfSubject, type Offenders, type Offense, type Subject } from './offenders.ts'
import {
  areTasksShort,
  chooseForMemory,
  chooseForTasks,
  findMemoryShortage,
  isMemoryLow,
  type MemoryShortage,
  type MemoryState,
} from './policy.ts'
import {
  readCgroupTasks,
  readHeldMemory,
  readMemory,
  readMemoryLimit,
  readMemoryStallMs,
  readOomKillCount,
  readTasks,
  type Supply,
} from './readings.ts'
import {
  killCgroup,
  listPodWorkloads,
  listUnitWorkloads,
  type Member,
  type PodControl,
  type Workload,
} from './workloads.ts'

export interface GuardOptions {
  /** Absent without the system instance of systemd. Only pods are watched then. */
  readonly slices: Slices | undefined
  readonly evictionHard?: string | undefined
  readonly pods: () => PodControl | undefined
  readonly listUnits: () => readonly Readonly<Unit>[]
  readonly offenders: Offenders
  readonly log: Logger
}

interface Measured extends Workload {
  readonly used: number
  readonly largest: Member
}

const MIB = 2 ** 20
/** The checks are as frequent as a leak of this speed requires. */
const FAST_LEAK_BYTES_PER_MS = (2_000 * MIB) / 1_000
/** A leak of that speed is seen at least once below this level, before the kernel kills it. */
const SUSPECT_LEVEL = 500 * MIB
const SUSPECT_MS = 30_000
const MIN_CHECK_MS = 100
const MAX_CHECK_MS = 10_000
const MIN_BUDGET_CHECK_MS = 1_000
const STALL_WINDOW_MS = 2_000
const GROWTH_WINDOW_MS = 60_000
const MIN_GROWTH_BYTES = 8 * MIB
const MIN_BACKGROUND_BYTES = 16 * MIB
/** The time that a killed or evicted workload gets to release its memory, before another is chosen. */
const RELEASE_MS = { Kill: 1_000, Evict: 5_000 } as const
/** An overfull machine stays so, whereas the memory of a process that is exiting belongs to no workload for a moment. */
const EVICTION_DELAY_MS = 3_000
const IDLE_SHORTAGE_MS = 500
/** systemd's default limit is 15%, so no workload can be at its limit while the machine uses fewer tasks. */
const BUSY_TASK_SHARE = 0.1
const AT_LIMIT_SHARE = 0.95
/** As for containers. */
const UNIT_BACKOFF = { firstMs: 10_000, maxMs: 300_000, jitter: 0 }
const BACKOFF_RESET_MS = 900_000

export function guardRunnable(options: GuardOptions): Runnable {
  const { slices, log } = options
  const cgroups = openCgroups()
  const guard = new Guard(options, cgroups)
  const repeat = (name: string, minMs: number, work: () => void | Promise<void>): Runnable => ({
    name,
    start: async (signal) => {
      do {
        try {
          await work()
        } catch (err) {
          log.warn({ err }, `failed to check the ${name}`)
          await sleep(systemClock, MAX_CHECK_MS, signal)
        }
      } while (await sleep(systemClock, Math.max(minMs, guard.intervalMs), signal))
    },
  })
  // The budget has its own loop, because systemd may be slow just when a workload has to be stopped.
  const budget = slices ? [repeat('budget', MIN_BUDGET_CHECK_MS, createBudgetKeeper(slices, cgroups))] : []
  return group('guard', [repeat('memory and tasks', MIN_CHECK_MS, () => guard.check()), ...budget])
}

class Guard {
  /** Until the next check. */
  intervalMs = MIN_CHECK_MS
  readonly #options: GuardOptions
  readonly #cgroups: Cgroups
  readonly #threshold: (capacity: number) => number
  /** How often each Unit has been killed in a row, and when last. */
  readonly #unitKills = new Map<string, { readonly count: number; readonly atMs: number }>()
  #stalls: { readonly atMs: number; readonly totalsMs: readonly number[]; readonly share: number } | undefined
  /** What each workload used when memory became low. */
  #baseline: { readonly atMs: number; readonly used: ReadonlyMap<string, number> } | undefined
  /** The workload that ranked first while memory was falling fast, and the kernel's count of kills at that time. */
  #suspect: { readonly workload: Measured; readonly oomKills: number; readonly atMs: number } | undefined
  #lastAvailable = 0
  /** The kernel's count of kills since memory has been below `SUSPECT_LEVEL`, as last seen. */
  #oomKills: number | undefined
  #shortSinceMs: number | undefined
  #waitsUntilMs = 0
  #reviewedAtMs = 0

  constructor(options: GuardOptions, cgroups: Cgroups) {
    this.#options = options
    this.#cgroups = cgroups
    const limits = parseThresholds(options.evictionHard).find(({ signal }) => signal === 'memory.available')
    this.#threshold = (capacity) => resolveThreshold(limits ?? { amount: 0 }, capacity)
  }

  check(): void {
    const nowMs = performance.now()
    const supply = readMemory(this.#cgroups)
    const memory = { ...supply, threshold: this.#threshold(supply.capacity) }
    const tasks = readTasks(this.#cgroups)
    this.intervalMs = Math.min(MAX_CHECK_MS, (memory.available - 2 * memory.threshold) / FAST_LEAK_BYTES_PER_MS)
    this.#reportKernelKill(nowMs)
    this.#noteSuspect(memory, nowMs)
    this.#oomKills = memory.available < SUSPECT_LEVEL ? (this.#oomKills ?? readOomKillCount()) : undefined
    if (nowMs - this.#reviewedAtMs >= MAX_CHECK_MS) this.#review(tasks, nowMs)
    if (isMemoryLow(memory)) this.#checkMemory({ ...memory, stallShare: this.#measureStalls(nowMs) }, nowMs)
    else [this.#stalls, this.#baseline, this.#shortSinceMs] = [undefined, undefined, undefined]
    if (areTasksShort(tasks) && nowMs >= this.#waitsUntilMs) this.#relieveTasks(tasks)
  }

  #slice(...names: string[]): Group {
    const { slices } = this.#options
    return () => slices && join(slices.root, ...names)
  }

  #listSubjects(): Subject[] {
    const { pods, listUnits } = this.#options
    return [...(pods()?.list() ?? []).map((pod) => ({ pod })), ...listUnits().map((unit) => ({ unit }))]
  }

  #measure(usage: (group: Group) => number): Measured[] {
    const { pods, listUnits, slices } = this.#options
    const units = slices ? listUnitWorkloads(listUnits(), this.#cgroups.units(slices.root)) : []
    return [...listPodWorkloads(pods()), ...units].flatMap((workload) => {
      const members = workload.members.map((member) => ({ member, used: usage(member.group) }))
      const [largest] = members.sort((a, b) => b.used - a.used)
      const used = members.reduce((sum, each) => sum + each.used, 0)
      return largest ? { ...workload, used, largest: largest.member } : []
    })
  }

  #measureMemory(): Measured[] {
    return this.#measure((each) => this.#readUsedMemory(each))
  }

  #readUsedMemory(of: Group): number {
    const { residentBytes, swapBytes } = readHeldMemory(this.#cgroups, of)
    return residentBytes + swapBytes
  }

  #measureStalls(nowMs: number): number {
    const last = this.#stalls
    if (last && nowMs - last.atMs < STALL_WINDOW_MS) return last.share
    const totalsMs = [WORKLOAD_SLICE, 'system.slice'].map((name) => readMemoryStallMs(this.#cgroups, this.#slice(name)))
    const shares = last?.totalsMs.map((before, index) => ((totalsMs[index] ?? 0) - before) / (nowMs - last.atMs))
    this.#stalls = { atMs: nowMs, totalsMs, share: Math.max(0, ...(shares ?? [])) }
    return this.#stalls.share
  }

  #checkMemory(memory: MemoryState, nowMs: number): void {
    const shortage = findMemoryShortage(memory)
    this.#shortSinceMs = shortage ? (this.#shortSinceMs ?? nowMs) : undefined
    if (shortage && nowMs >= this.#waitsUntilMs) this.#relieveMemory(shortage, memory)
    if (this.#baseline && nowMs - this.#baseline.atMs < GROWTH_WINDOW_MS) return
    const used = new Map(this.#measureMemory().map((each) => [keyOfSubject(each.subject), each.used]))
    this.#baseline = { atMs: nowMs, used }
  }

  #relieveMemory(shortage: MemoryShortage, memory: MemoryState): void {
    const { available, capacity, threshold } = memory
    if (this.#killBackgroundWork()) return
    const consumers = this.#measureMemory().map((each) => {
      // Growth shows from the second check on. A workload that has started since then has grown from nothing.
      const before = this.#baseline ? (this.#baseline.used.get(keyOfSubject(each.subject)) ?? 0) : each.used
      return { ...each, requested: each.requestedBytes, isGrowing: each.used - before >= MIN_GROWTH_BYTES }
    })
    const verdict = chooseForMemory(consumers, shortage, capacity)
    // While nothing can be stopped, measuring every workload at each check would only add load.
    if (verdict === undefined) {
      if (this.#baseline) this.#waitsUntilMs = performance.now() + IDLE_SHORTAGE_MS
      return
    }
    if (this.#isRecovering(memory)) return
    if (verdict.action === 'Evict' && performance.now() - (this.#shortSinceMs ?? 0) < EVICTION_DELAY_MS) return
    const { subject, largest, used, isEvictable } = verdict.consumer
    // Without root, the agent can stop a container only through Docker.
    const evicts = verdict.action === 'Evict' || (isEvictable && process.getuid?.() !== 0)
    if (evicts && 'pod' in subject) {
      const message = pressureMessage({ signal: 'memory.available', available, threshold })
      this.#options.pods()?.evict({ pod: subject.pod, message, isPressureVictim: true })
      this.#waitsUntilMs = performance.now() + RELEASE_MS.Evict
    } else this.#kill(subject, largest, { resource: 'memory', used: formatAmount('memory.available', used) })
  }

  /** The kernel may have killed the offender since `memory` was read. The workload that ranks first is then innocent. */
  #isRecovering(memory: MemoryState): boolean {
    const oomKills = readOomKillCount()
    const hasKernelKilled = oomKills !== (this.#oomKills ?? oomKills)
    this.#oomKills = oomKills
    if (hasKernelKilled) this.#waitsUntilMs = performance.now() + RELEASE_MS.Kill
    return hasKernelKilled || findMemoryShortage({ ...memory, ...readMemory(this.#cgroups) }) === undefined
  }

  /** Flotilla's own work yields first. It reports its failure itself, and is retried. */
  #killBackgroundWork(): boolean {
    const background = this.#slice(WORKLOAD_SLICE, BACKGROUND_SLICE)
    const { residentBytes } = readHeldMemory(this.#cgroups, background)
    if (residentBytes < MIN_BACKGROUND_BYTES || this.#cgroups.listProcesses(background).length === 0) return false
    this.#options.log.warn({ residentBytes }, 'memory is short, killing the background work')
    killCgroup(this.#cgroups, background)
    this.#waitsUntilMs = performance.now() + RELEASE_MS.Kill
    return true
  }

  #relieveTasks({ capacity }: Supply): void {
    this.#waitsUntilMs = performance.now() + RELEASE_MS.Kill
    const consumers = this.#measure((each) => readCgroupTasks(this.#cgroups, each).current)
    const chosen = chooseForTasks(consumers, capacity)
    if (chosen) this.#kill(chosen.subject, chosen.largest, { resource: 'tasks', used: String(chosen.used) })
  }

  #kill(subject: Subject, { container, group: victim }: Member, usage: Pick<Offense, 'resource' | 'used'>): void {
    killCgroup(this.#cgroups, victim)
    this.#suspect = undefined
    this.#waitsUntilMs = performance.now() + RELEASE_MS.Kill
    this.#noteKill(subject, { ...usage, container, action: 'Killed' })
  }

  /** A container has a backoff of its own, but systemd would restart a Unit at once, or never. */
  #noteKill(subject: Subject, offense: Offense): void {
    const { offenders, log } = this.#options
    log.warn({ ...offense, object: keyOfSubject(subject) }, 'a workload was using up the machine')
    offenders.report(subject, offense)
    if ('pod' in subject || offenders.findHold(subject.unit) !== undefined) return
    const key = keyOfSubject(subject)
    const { count = 0 } = this.#unitKills.get(key) ?? {}
    const atMs = performance.now()
    this.#unitKills.set(key, { count: count + 1, atMs })
    const delayMs = backoffMs(UNIT_BACKOFF, count)
    const message = `killed, because it used ${offense.used} of the machine's ${offense.resource}; it restarts after ${delayMs / 1_000} s`
    offenders.hold(subject.unit, { message, isOver: () => performance.now() >= atMs + delayMs })
  }

  /** A fast leak can reach the budget between two checks. By then its cgroup is gone, so it is measured beforehand. */
  #noteSuspect({ available, capacity }: Supply, nowMs: number): void {
    const isFalling = this.#lastAvailable - available >= MIN_GROWTH_BYTES
    this.#lastAvailable = available
    if (!isFalling || available >= SUSPECT_LEVEL || nowMs < this.#waitsUntilMs) return
    const oomKills = readOomKillCount()
    const [workload] = this.#measureMemory()
      .filter(({ largest }) => readMemoryLimit(this.#cgroups, largest.group) >= capacity)
      .sort((a, b) => b.used - b.requestedBytes - (a.used - a.requestedBytes))
    this.#suspect = workload && { workload, oomKills, atMs: nowMs }
  }

  /** The kernel log would name the victim, but a machine that is a container cannot read it. */
  #reportKernelKill(nowMs: number): void {
    if (this.#suspect && nowMs - this.#suspect.atMs > SUSPECT_MS) this.#suspect = undefined
    if (this.#suspect === undefined || readOomKillCount() === this.#suspect.oomKills) return
    const { subject, members, largest, used } = this.#suspect.workload
    const remaining = members.reduce((sum, member) => sum + this.#readUsedMemory(member.group), 0)
    if (remaining > used / 2) return
    this.#suspect = undefined
    const usage = { resource: 'memory', used: formatAmount('memory.available', used) } as const
    this.#noteKill(subject, { ...usage, container: largest.container, action: 'Killed' })
  }

  /** Forgets what is outdated, and names the workloads that have reached their limit of tasks. */
  #review({ available, capacity }: Supply, nowMs: number): void {
    const { offenders } = this.#options
    this.#reviewedAtMs = nowMs
    offenders.prune(this.#listSubjects())
    for (const [key, { atMs }] of this.#unitKills) if (nowMs - atMs > BACKOFF_RESET_MS) this.#unitKills.delete(key)
    if (capacity - available < BUSY_TASK_SHARE * capacity) return
    for (const { subject, largest } of this.#measure((each) => readCgroupTasks(this.#cgroups, each).current)) {
      const { current, limit } = readCgroupTasks(this.#cgroups, largest.group)
      if (current < AT_LIMIT_SHARE * limit || current < BUSY_TASK_SHARE * capacity) continue
      const offense = { container: largest.container, resource: 'tasks', used: String(current) } as const
      offenders.report(subject, { ...offense, action: 'Throttled' })
    }
  }
}
