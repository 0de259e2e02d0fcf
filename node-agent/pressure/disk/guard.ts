/**
 * Stops the pod or Unit that is filling a disk. It stays on the machine with its data, so that it cannot fill the next
 * one, and starts again when there is room. A pod that fills its own ephemeral storage is evicted, which frees the space.
 */
import type { Logger } from 'pino'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isEssentialHostUnit } from '../../../crds/unit/unit-name.ts'
import { backoffMs } from '../../../lib/async/backoff.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import type { Copy } from '../../../lib/data-copies/copies.ts'
import { tryKill } from '../../../lib/os/signals.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { controllerUid } from '../../../lib/workloads/owner-references.ts'
import { isPersistent } from '../../../lib/workloads/persistent-mounts.ts'
import { isTerminal } from '../../../lib/workloads/pod-state.ts'
import { findRetryLimit } from '../../../lib/workloads/restart-policy.ts'
import { uidOf } from '../../bound-objects.ts'
import { emptyObservedPod } from '../../pods/observed-pod.ts'
import { keyOfLevel } from '../../pods/pressure/levels.ts'
import { MONITOR_INTERVAL_MS, type PressureMonitor } from '../../pods/pressure/monitor.ts'
import { isCritical, pressureMessage } from '../../pods/pressure/policy.ts'
import { openCgroups } from '../../stats/cgroups.ts'
import { unitNameOf } from '../../units/bound-units.ts'
import type { Slices } from '../../units/driver.ts'
import { keyOfSubject, type Offenders, type Offense, type Subject } from '../offenders.ts'
import { listPodWorkloads, listUnitWorkloads, type PodControl, type Workload } from '../workloads.ts'
import { Gauge } from './gauge.ts'
import type { DiskWriters } from './holds.ts'
import {
  isReplaced,
  JOURNAL,
  listContainerTargets,
  listPodVolumes,
  listUnitTargets,
  locate,
  type Target,
} from './locations.ts'
import { describeHold, formatDiskAmount } from './messages.ts'
import { type Loss, recoveryLevel } from './policy.ts'
import { chooseWriter, findJournalWriter, type Suspect, type Writer } from './writers.ts'

export interface DiskGuardOptions {
  readonly machineName: string
  readonly dataDir: string
  readonly pressure: PressureMonitor
  /** Absent without the system instance of systemd. Only pods are watched then. */
  readonly slices: Slices | undefined
  readonly pods: () => PodControl | undefined
  readonly listUnits: () => readonly Readonly<Unit>[]
  readonly listCopies: () => readonly Copy[]
  readonly offenders: Offenders
  readonly log: Logger
}

interface Hold {
  readonly writer: Writer
  readonly gauge: Gauge
  readonly offense: Offense
  /** The pods that were on the machine when it began. */
  readonly podUids: ReadonlySet<string>
  readonly notBeforeMs: number
  reportedAtMs: number
  hasStopped: boolean
}

/** The checks are as frequent as a writer of this speed requires. */
const FAST_WRITER_PER_MS = { disk: 2 ** 30 / 1_000, inodes: 20 } as const
const MIN_CHECK_MS = { moving: 250, still: 1_000 } as const
/** A writer gets no grace period if the disk would be full this soon. */
const KILL_WITHIN_MS = 10_000
const WALK_CONCURRENCY = 3
/** Stopping a writer may itself free the space, if that was ephemeral storage or a deleted file. */
const BACKOFF = { firstMs: 10_000, maxMs: 300_000, jitter: 0 }
const BACKOFF_RESET_MS = 900_000
/** A report expires after an hour, and a hold may last longer. */
const REPORT_INTERVAL_MS = 3_000_000

export class DiskGuard implements Runnable, DiskWriters {
  readonly name = 'disk writers'
  readonly #options: DiskGuardOptions
  readonly #cgroups = openCgroups()
  readonly #limitWalks = limiter(WALK_CONCURRENCY)
  /** By device and resource. */
  readonly #gauges = new Map<string, Gauge>()
  /** By the key of the subject. */
  readonly #holds = new Map<string, Hold>()
  /** How often each Unit or pod template has been stopped in a row, and when last. */
  readonly #stops = new Map<string, { readonly count: number; readonly atMs: number }>()
  readonly #listeners = new Set<() => void>()
  /** A directory on each disk that the workloads write to. */
  #directories: readonly string[] = []
  #journalUnit: string | undefined

  constructor(options: DiskGuardOptions) {
    this.#options = options
  }

  async start(signal: AbortSignal): Promise<void> {
    let delayMs: number = MIN_CHECK_MS.still
    while (await sleep(systemClock, delayMs, signal))
      delayMs = await this.#check(signal).catch((err: unknown) => {
        if (!signal.aborted) this.#options.log.warn({ err }, 'failed to check the disks for a writer')
        return MONITOR_INTERVAL_MS
      })
  }

  /** A hold extends to the pods that replace the writer or share its volume, unless their template has changed. */
  findHold(pod: Readonly<Pod>): string | undefined {
    const { machineName, listCopies } = this.#options
    for (const { writer, gauge, podUids } of this.#holds.values()) {
      const { subject, location } = writer
      if (!('pod' in subject) || templateOf(subject.pod) !== templateOf(pod)) continue
      const isWriter = uidOf(subject.pod) === uidOf(pod)
      const isSuccessor =
        location.type === 'ephemeral'
          ? !podUids.has(uidOf(pod))
          : listPodVolumes(pod, listCopies()).some(({ path }) => path === location.path)
      if (isWriter || isSuccessor) return describeHold({ pod }, location, gauge.level, machineName)
    }
    return undefined
  }

  hasHolds(): boolean {
    return this.#holds.size > 0
  }

  subscribe(onChange: () => void): () => void {
    this.#listeners.add(onChange)
    return () => void this.#listeners.delete(onChange)
  }

  /** Resolves with the delay until the next check. */
  async #check(signal: AbortSignal): Promise<number> {
    await this.#readLevels()
    await this.#reviewHolds()
    const workloads = this.#describeWorkloads()
    const due = [...this.#gauges.values()].filter((gauge) => gauge.needsSample(workloads, performance.now()))
    if (due.length > 0) await this.#sample(due, workloads, signal)
    for (const gauge of this.#gauges.values()) {
      const loss = gauge.explainLoss()
      if (loss) await this.#relieve(gauge, loss, due.length > 0, signal)
    }
    const untilShortMs = Array.from(
      this.#gauges.values(),
      ({ level }) => (level.available - level.threshold) / FAST_WRITER_PER_MS[level.resource],
    )
    const minMs = due.length > 0 ? MIN_CHECK_MS.moving : MIN_CHECK_MS.still
    return Math.max(minMs, Math.min(MONITOR_INTERVAL_MS, ...untilShortMs))
  }

  async #readLevels(): Promise<void> {
    const levels = await this.#options.pressure.readLevels(this.#directories)
    const byKey = new Map(levels.map((level) => [keyOfLevel(level), level]))
    const held = new Set(Array.from(this.#holds.values(), ({ gauge }) => gauge))
    for (const [key, gauge] of this.#gauges) if (!byKey.has(key) && !held.has(gauge)) this.#gauges.delete(key)
    for (const [key, level] of byKey) {
      const gauge = this.#gauges.get(key) ?? new Gauge(level)
      gauge.level = level
      this.#gauges.set(key, gauge)
    }
  }

  #listPods(): Readonly<Pod>[] {
    return (this.#options.pods()?.list() ?? []).filter((pod) => !isTerminal(pod) && !isCritical(pod))
  }

  #listUnits(): Readonly<Unit>[] {
    const { slices, listUnits } = this.#options
    return slices ? listUnits().filter((unit) => !isEssentialHostUnit(unitNameOf(unit))) : []
  }

  #describeWorkloads(): string {
    const pods = this.#listPods().filter(({ spec }) => spec.volumes?.some(isPersistent))
    const copies = this.#options.listCopies().flatMap(({ status }) => status?.report?.paths ?? [])
    return [...pods.map(uidOf), ...this.#listUnits().map(uidOf), ...copies].join()
  }

  #listSuspects(): Suspect[] {
    const { pods, slices } = this.#options
    const units = this.#listUnits()
    const running = [
      ...listPodWorkloads(pods()),
      ...(slices && units.length > 0 ? listUnitWorkloads(units, this.#cgroups.units(slices.root)) : []),
    ]
    const byKey = new Map<string, Workload>(running.map((workload) => [keyOfSubject(workload.subject), workload]))
    const subjects: Subject[] = [...this.#listPods().map((pod) => ({ pod })), ...units.map((unit) => ({ unit }))]
    return subjects.map((subject) => {
      const members = byKey.get(keyOfSubject(subject))?.members ?? []
      return { subject, listPids: () => members.flatMap(({ group }) => this.#cgroups.listProcesses(group)) }
    })
  }

  #listTargets(): Target[] {
    const { pods, listCopies, dataDir } = this.#options
    const copies = listCopies()
    const targets = this.#listSuspects().flatMap(({ subject, listPids }) => {
      if ('unit' in subject) return listUnitTargets(subject.unit, listPids(), copies)
      const { pod } = subject
      const observed = pods()?.observed().get(uidOf(pod)) ?? emptyObservedPod(uidOf(pod))
      return [...listPodVolumes(pod, copies), ...listContainerTargets(pod, observed, dataDir)]
    })
    return this.#listUnits().length > 0 ? [...targets, JOURNAL] : targets
  }

  /** The levels are read after the sizes, so that a loss is never recorded later than the growth that explains it. */
  async #sample(due: readonly Gauge[], workloads: string, signal: AbortSignal): Promise<void> {
    const { dataDir, pressure, log } = this.#options
    const { data, images } = pressure.dockerDirectories()
    const locations = await locate(this.#listTargets(), [dataDir, data, images])
    const directories = locations.filter(({ type }) => type === 'data' || type === 'journal')
    this.#directories = [...new Map(directories.map(({ device, realPath }) => [device, realPath])).values()]
    const tools = { limitWalks: this.#limitWalks, log, signal }
    const measurements = due.map((gauge) => {
      const onDisk = locations.filter(({ device }) => device === gauge.level.device)
      return gauge.measure(onDisk, tools)
    })
    await Promise.all(measurements)
    await this.#readLevels()
    for (const gauge of due) gauge.record(workloads)
  }

  async #relieve(gauge: Gauge, loss: Loss, isNewSample: boolean, signal: AbortSignal): Promise<void> {
    const hasJournalGrown = gauge.locations.some(({ type, key }) => type === 'journal' && loss.growth.has(key))
    if (isNewSample && hasJournalGrown) this.#journalUnit = await findJournalWriter(signal).catch(() => undefined)
    const writer = chooseWriter(loss, gauge.locations, this.#listSuspects(), this.#journalUnit)
    if (writer === undefined) return
    const { subject, listPids } = writer
    // A Unit that has finished its work must not be run again by the end of a hold.
    if ('unit' in subject && listPids().length === 0) return
    const isHeld = this.#holds.has(keyOfSubject(subject))
    if (!isHeld) this.#stop(writer, gauge)
    if (isHeld || loss.remainingMs < KILL_WITHIN_MS) for (const pid of listPids()) tryKill(pid)
    gauge.restart()
  }

  #stop(writer: Writer, gauge: Gauge): void {
    const { machineName, pods, offenders, log } = this.#options
    const { subject, location } = writer
    const { level } = gauge
    const key = keyOfSubject(subject)
    const isEphemeral = location.type === 'ephemeral'
    const used = formatDiskAmount(level, gauge.usedBy(location))
    const offense: Offense = { resource: level.resource, used, action: isEphemeral ? 'Killed' : 'Stopped' }
    log.warn({ ...offense, object: key, path: location.path }, 'a workload was filling a disk')
    offenders.report(subject, offense)
    // The exit of a container that is not always restarted would count as its result.
    if ('pod' in subject && (isEphemeral || findRetryLimit(subject.pod) !== undefined)) {
      const signal = level.resource === 'disk' ? 'nodefs.available' : 'nodefs.inodesFree'
      pods()?.evict({ pod: subject.pod, message: pressureMessage({ signal, ...level }), isPressureVictim: true })
    }
    const nowMs = performance.now()
    const notBeforeMs = nowMs + this.#nextBackoffMs(subject, nowMs)
    const podUids = new Set(this.#listPods().map(uidOf))
    this.#holds.set(key, { writer, gauge, offense, podUids, notBeforeMs, reportedAtMs: nowMs, hasStopped: false })
    const message = describeHold(subject, location, level, machineName)
    if ('unit' in subject) offenders.hold(subject.unit, { message, isOver: () => !this.#holds.has(key) })
    this.#notify()
  }

  #nextBackoffMs(subject: Subject, nowMs: number): number {
    for (const [key, { atMs }] of this.#stops) if (nowMs - atMs > BACKOFF_RESET_MS) this.#stops.delete(key)
    const key = 'pod' in subject ? templateOf(subject.pod) : keyOfSubject(subject)
    const { count = 0 } = this.#stops.get(key) ?? {}
    this.#stops.set(key, { count: count + 1, atMs: nowMs })
    return backoffMs(BACKOFF, count)
  }

  async #reviewHolds(): Promise<void> {
    const nowMs = performance.now()
    for (const [key, hold] of this.#holds) {
      const { writer, gauge } = hold
      const hasRoom = gauge.level.available >= recoveryLevel(gauge.level) && nowMs >= hold.notBeforeMs
      if (hasRoom || (await isReplaced(writer.location))) this.#release(key, hold)
      else this.#maintain(hold, nowMs)
    }
  }

  #maintain(hold: Hold, nowMs: number): void {
    if (!hold.hasStopped && hold.writer.listPids().length === 0) {
      hold.hasStopped = true
      // Its last writes must not count against another user of the same volume.
      hold.gauge.restart()
    }
    if (hold.offense.action !== 'Stopped' || nowMs - hold.reportedAtMs < REPORT_INTERVAL_MS) return
    hold.reportedAtMs = nowMs
    this.#options.offenders.report(hold.writer.subject, hold.offense)
  }

  #release(key: string, { writer, offense }: Hold): void {
    this.#holds.delete(key)
    this.#notify()
    // The report would still say that the workload is stopped.
    if (offense.action === 'Stopped') this.#options.offenders.withdraw(writer.subject, offense.resource)
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }
}

function templateOf(pod: Readonly<Pod>): string {
  return `${controllerUid(pod) ?? uidOf(pod)} ${pod.metadata.labels?.['controller-revision-hash']}`
}
