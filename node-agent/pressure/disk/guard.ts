/**
 * Stops the pod or Unit that is filling a disk. It stays on the machine, so that it cannot fill the next one. It starts
 * again when there is room, or, if it has filled its ephemeral storage, without that storage after a backoff.
 */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { isPersistent } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { findRetryLimit } from '../../../lib/domain/workloads/restart-policy.ts'
import { tryKill } from '../../../lib/os/signals.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { uidOf } from '../../bound-objects.ts'
import { type DiskLevel, keyOfLevel } from '../../pods/pressure/levels.ts'
import { MONITOR_INTERVAL_MS, type PressureMonitor } from '../../pods/pressure/monitor.ts'
import { isCritical, pressureMessage } from '../../pods/pressure/policy.ts'
import { type DiskWriters, type Entry, type HoldKind, holdKindOf, type PodHold } from '../holds.ts'
import type { Offense } from '../offenders.ts'
import { keyOfSubject, type Subject, templateOf } from '../subjects.ts'
import type { GuardTools } from '../workloads.ts'
import { Gauge } from './gauge.ts'
import {
  directoryOf,
  findFilledDevice,
  JOURNAL,
  listContainerTargets,
  listDeletedFiles,
  listPodVolumes,
  listUnitTargets,
  locate,
  mountsFilled,
  type Target,
} from './locations.ts'
import { describeHold, formatDiskAmount } from './messages.ts'
import { type Loss, recoveryLevel } from './policy.ts'
import { chooseWriter, findJournalWriter, type Suspect, type Writer } from './writers.ts'

export interface DiskGuardOptions extends GuardTools {
  readonly machineName: string
  readonly dataDir: string
  readonly pressure: PressureMonitor
  readonly listCopies: () => readonly Copy[]
}

/** The checks are as frequent as a writer of this speed requires. */
const FAST_WRITER_PER_MS = { disk: 2 ** 30 / 1_000, inodes: 20 } as const
const MIN_CHECK_MS = { moving: 250, still: 1_000 } as const
/** A writer gets no grace period if the disk would be full this soon. */
const KILL_WITHIN_MS = 10_000
const WALK_CONCURRENCY = 3
const DISK_HOLDS: readonly HoldKind[] = ['AwaitsRoom', 'LosesStorage']

export class DiskGuard implements Runnable, DiskWriters {
  readonly name = 'disk writers'
  readonly #options: DiskGuardOptions
  readonly #limitWalks = limiter(WALK_CONCURRENCY)
  /** By device and resource. */
  readonly #gauges = new Map<string, Gauge>()
  /** The writers that are stopping, by the key of the subject. */
  readonly #stopping = new Map<string, { readonly writer: Writer; readonly gauge: Gauge }>()
  /** The disks on which the stopped writers wait for room, by the path that each has filled. */
  #awaited: ReadonlyMap<string, DiskLevel> = new Map()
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
  findHold(pod: Readonly<Pod>): PodHold | undefined {
    const { machineName } = this.#options
    for (const { subjectKey, template, filled } of this.#listHeld()) {
      if (filled === undefined || template !== templateOf({ pod })) continue
      if (subjectKey !== uidOf(pod) && !mountsFilled(pod, filled)) continue
      const level = this.#awaited.get(filled.path)
      const message = level ? describeHold({ pod }, filled, level, machineName) : filled.message
      return { reason: 'DiskExhausted', message }
    }
    return undefined
  }

  /** Ephemeral storage is always on a disk of the agent or of Docker. */
  hasHolds(devices: readonly (number | undefined)[]): boolean {
    return this.#listHeld().some(({ filled }) => !filled || devices.includes(this.#awaited.get(filled.path)?.device))
  }

  #listHeld(): Entry[] {
    return this.#options.offenders.listHeld().filter((entry) => DISK_HOLDS.includes(holdKindOf(entry)))
  }

  /** Resolves with the delay until the next check. */
  async #check(signal: AbortSignal): Promise<number> {
    await this.#readLevels()
    this.#noteStoppedWriters()
    await this.#releaseWriters()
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
    const filled = this.#listHeld().flatMap((entry) => (entry.filled ? directoryOf(entry.filled) : []))
    const levels = await this.#options.pressure.readLevels([...this.#directories, ...filled])
    const byKey = new Map(levels.map((level) => [keyOfLevel(level), level]))
    for (const key of this.#gauges.keys()) if (!byKey.has(key)) this.#gauges.delete(key)
    for (const [key, level] of byKey) {
      const gauge = this.#gauges.get(key) ?? new Gauge(level)
      gauge.level = level
      this.#gauges.set(key, gauge)
    }
  }

  #listPods(): Readonly<Pod>[] {
    const { pods = [] } = this.#options.workloads.listPresent()
    return pods.filter((pod) => !isTerminal(pod) && !isCritical(pod))
  }

  #listUnits(): readonly Readonly<Unit>[] {
    return this.#options.workloads.listPresent().units ?? []
  }

  #describeWorkloads(): string {
    const pods = this.#listPods().filter(({ spec }) => spec.volumes?.some(isPersistent))
    const copies = this.#options.listCopies().flatMap(({ status }) => status?.report?.paths ?? [])
    return [...pods.map(uidOf), ...this.#listUnits().map(uidOf), ...copies].join()
  }

  #listSuspects(): Suspect[] {
    const { workloads } = this.#options
    const running = new Map(workloads.listRunning().map(({ subject, members }) => [keyOfSubject(subject), members]))
    const subjects: Subject[] = [
      ...this.#listPods().map((pod) => ({ pod })),
      ...this.#listUnits().map((unit) => ({ unit })),
    ]
    return subjects.map((subject) => {
      const members = running.get(keyOfSubject(subject)) ?? []
      return { subject, listPids: () => members.flatMap(({ group }) => workloads.cgroups.listProcesses(group)) }
    })
  }

  #listTargets(): Target[] {
    const { workloads, listCopies, dataDir } = this.#options
    const copies = listCopies()
    const targets = this.#listSuspects().flatMap(({ subject, listPids }) => {
      if ('unit' in subject) return listUnitTargets(subject.unit, listPids(), copies)
      const { pod } = subject
      return [
        ...listPodVolumes(pod, copies),
        ...listContainerTargets(pod, workloads, dataDir),
        ...listDeletedFiles(pod, listPids()),
      ]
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
    const isHeld = this.#listHeld().some(({ subjectKey }) => subjectKey === keyOfSubject(subject))
    if (!isHeld && loss.isTolerable) return
    if (!isHeld) this.#stop(writer, gauge)
    if (isHeld || loss.remainingMs < KILL_WITHIN_MS) for (const pid of listPids()) tryKill(pid)
    gauge.restart()
  }

  #stop(writer: Writer, gauge: Gauge): void {
    const { machineName, workloads, offenders, log } = this.#options
    const { subject, location } = writer
    const { type, path, claim, identity } = location
    const { level } = gauge
    const isEphemeral = type === 'ephemeral'
    const used = formatDiskAmount(level, gauge.usedBy(location))
    const directory = 'pod' in subject && !isEphemeral ? path : undefined
    const offense: Offense = {
      resource: level.resource,
      claim,
      directory,
      used,
      action: isEphemeral ? 'Killed' : 'Stopped',
    }
    log.warn({ ...offense, object: keyOfSubject(subject), path }, 'a workload was filling a disk')
    // If discarding the pod's files leaves too little room, the machine is full, and another one may serve better.
    const isMachineFull = isEphemeral && level.available + gauge.usedBy(location) < recoveryLevel(level)
    // The exit of a container that is not always restarted would count as its result.
    if ('pod' in subject && (isMachineFull || findRetryLimit(subject.pod) !== undefined)) {
      const signal = level.resource === 'disk' ? 'nodefs.available' : 'nodefs.inodesFree'
      workloads.evict(subject.pod, pressureMessage({ signal, ...level }))
    }
    if (isEphemeral) offenders.report(subject, offense)
    else {
      const message = describeHold(subject, location, level, machineName)
      offenders.report(subject, offense, { type, path, claim, identity, message })
      this.#awaited = new Map([...this.#awaited, [path, level]])
    }
    this.#stopping.set(keyOfSubject(subject), { writer, gauge })
  }

  /** A writer's last writes must not count against another user of the same volume. */
  #noteStoppedWriters(): void {
    const held = new Set(this.#listHeld().map(({ subjectKey }) => subjectKey))
    for (const [key, { writer, gauge }] of this.#stopping) {
      if (held.has(key) && writer.listPids().length > 0) continue
      this.#stopping.delete(key)
      gauge.restart()
    }
  }

  /** Stopping a writer may itself free the space, if that was a deleted file. So the backoff applies too. */
  async #releaseWriters(): Promise<void> {
    const { offenders } = this.#options
    const awaited = new Map<string, DiskLevel>()
    for (const entry of this.#listHeld()) {
      const { filled, offender } = entry
      if (filled === undefined) continue
      const device = await findFilledDevice(filled)
      const levels = Array.from(this.#gauges.values(), ({ level }) => level)
      const level = levels.find((each) => each.device === device && each.resource === offender.resource)
      // A disk that responds and has no level has no threshold any more.
      const hasRoom = level ? level.available >= recoveryLevel(level) : device !== undefined
      const hasNewData = device === 'Replaced' && filled.type !== 'file'
      if (hasNewData || (hasRoom && !offenders.findBackoff(entry))) offenders.release(entry)
      else if (level) awaited.set(filled.path, level)
    }
    this.#awaited = awaited
  }
}
