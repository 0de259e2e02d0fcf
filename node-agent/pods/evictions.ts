/** Evicts pods that exceed their storage limits, and frees ephemeral storage on a machine that is short of disk. */
import { stat } from 'node:fs/promises'
import type { Logger } from 'pino'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { runLoop } from '../../lib/controller/loop.ts'
import { type Pressure, toleratesPressure } from '../../lib/domain/machines/pressure.ts'
import { mayFollowClaims } from '../../lib/domain/workloads/disk-pressure.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { uidOf } from '../bound-objects.ts'
import type { LoadedImages } from '../images/index.ts'
import type { LogArchive } from '../logs/archive.ts'
import type { DiskWriters } from '../pressure/holds.ts'
import { findDockerDirectories } from './docker-directories.ts'
import type { Engine } from './engine.ts'
import { faultDelay } from './fault-delay.ts'
import type { FileKeeper } from './files/index.ts'
import type { ImageCleaner } from './image-cleaner.ts'
import { emptyObservedPod, hasExited, isRunning, type ObservedPod } from './observed-pod.ts'
import { MONITOR_INTERVAL_MS, type PressureMonitor } from './pressure/monitor.ts'
import {
  type Candidate,
  chooseDiskVictim,
  type Eviction,
  exceededLimit,
  hasStorageLimit,
  isBoundByData,
  isCritical,
  pressureMessage,
  totalBytes,
} from './pressure/policy.ts'
import { type Shortage, SIGNALS } from './pressure/thresholds.ts'
import { containerUsage, directoryInodes, emptyDirUsage, listEphemeralDirectories } from './pressure/usage.ts'
import { ContainerError } from './start-failure.ts'

interface EvictionOptions {
  readonly engine: Engine
  readonly dataDir: string
  readonly pressure?: PressureMonitor
  readonly diskWriters?: Pick<DiskWriters, 'hasHolds'>
  readonly images: Pick<ImageCleaner, 'clean'>
  readonly files?: Pick<FileKeeper, 'reclaim'>
  readonly logArchive?: Pick<LogArchive, 'prune'>
  readonly loadedImages?: Pick<LoadedImages, 'reclaim'>
  readonly pods: () => readonly Readonly<Pod>[]
  readonly observed: () => ReadonlyMap<string, ObservedPod>
  readonly evict: (eviction: Eviction) => void
  /** Deletes a pod's emptyDir and projected volumes. */
  readonly releaseVolumes: (uid: string) => Promise<void>
  readonly log: Logger
  readonly signal: AbortSignal
}

interface EvictionState {
  isImageDirectoryKnown: boolean
  /** The uids of evicted pods. Their status shows it only once the API server has been reached. */
  evicted: Set<string>
  /** The last pod that was evicted under pressure. */
  victim?: { readonly uid: string; readonly awaitedUntilMs: number }
  /** Whether the previous check has found the disk short, and no writer stopped. */
  wasUnexplained?: boolean
  /** Finished pods whose volumes have been deleted. */
  released: Set<string>
  /** Pods whose measurement or cleanup is still in progress. */
  readonly busy: Set<string>
}

interface ShortDisk {
  readonly shortage: Shortage
  /** Docker's data and its images may be on two. */
  readonly devices: readonly (number | undefined)[]
  /** Where the containers' writable layers are stored. */
  readonly imageDirectory: string
}

const RECLAIM_MS = 120_000
/** How long one pod may delay the others. */
const POD_WAIT_MS = 20_000
/** A victim that is blocked on a hung mount never stops. */
const VICTIM_WAIT_MS = 120_000

/**
 * A pod that bypassed the scheduler waits until the pressure ends. The kubelet would fail it, and its controller would
 * create the next one at once.
 */
export function createPressureAdmission(pressure: PressureMonitor | undefined): (pod: Readonly<Pod>) => void {
  return (pod) => {
    const isExempt = (type: Pressure): boolean =>
      isCritical(pod) || toleratesPressure(pod, type) || (type === 'DiskPressure' && mayFollowClaims(pod))
    const blocking = () => (pressure?.active() ?? []).filter((type) => !isExempt(type))
    if (blocking().length === 0) return
    const message = `the machine has the condition ${blocking().join(' and ')}; the pod starts when it ends`
    throw new ContainerError('CreatePodSandboxError', message, () => blocking().length === 0)
  }
}

export async function runEvictions(options: EvictionOptions): Promise<void> {
  const { pressure, log, signal } = options
  const state: EvictionState = {
    isImageDirectoryKnown: false,
    evicted: new Set(),
    released: new Set(),
    busy: new Set(),
  }
  const sync = async (): Promise<Result> => {
    const uids = options.pods().map(uidOf)
    state.evicted = new Set(uids.filter((uid) => state.evicted.has(uid)))
    const hasEvicted = await enforceLimits(state, options)
    // An eviction for a limit may already end the shortage.
    if (!hasEvicted && pressure) await relievePressure(pressure, state, options)
    return DONE
  }
  const onError = (err: unknown): void => log.warn({ err }, 'eviction check failed')
  const retry = { delayMs: MONITOR_INTERVAL_MS, onError }
  await runLoop(
    {
      name: 'evictions',
      isLongRunning: true,
      sync,
      initialDelayMs: MONITOR_INTERVAL_MS,
      resyncMs: MONITOR_INTERVAL_MS,
      retry,
    },
    signal,
  )
}

function isUp({ containers }: ObservedPod): boolean {
  return [...containers.values()].flat().some(isRunning)
}

function observedOf(uid: string, { observed }: EvictionOptions): ObservedPod {
  return observed().get(uid) ?? emptyObservedPod(uid)
}

/** Pods that have containers and are not being stopped already. */
function evictablePods({ evicted }: EvictionState, options: EvictionOptions): Readonly<Pod>[] {
  return options.pods().filter((pod) => {
    const isStopping = pod.metadata.deletionTimestamp !== undefined || isTerminal(pod) || evicted.has(uidOf(pod))
    return !isStopping && !isCritical(pod) && observedOf(uidOf(pod), options).containers.size > 0
  })
}

/** Logs a failure of `work`. If it hangs, it continues in the background, and the pod is skipped until it ends. */
async function isolate(
  pod: Readonly<Pod>,
  { busy }: EvictionState,
  { log, signal }: EvictionOptions,
  work: () => Promise<void>,
): Promise<void> {
  const uid = uidOf(pod)
  if (busy.has(uid)) return
  busy.add(uid)
  await withDeadline(signal, faultDelay(POD_WAIT_MS), () => work().finally(() => busy.delete(uid))).catch(
    (err: unknown) => {
      signal.throwIfAborted()
      log.warn({ err, pod: pod.metadata.name }, "the pod's storage was not measured or reclaimed")
    },
  )
}

/** Resolves with whether a pod was newly evicted. Usage is measured only where a limit is set. */
async function enforceLimits(state: EvictionState, options: EvictionOptions): Promise<boolean> {
  const { evict } = options
  let hasEvicted = false
  for (const pod of evictablePods(state, options)) {
    const isLimited = hasStorageLimit(pod)
    const observed = observedOf(uidOf(pod), options)
    const volumes = (pod.spec.volumes ?? []).filter(({ emptyDir }) => isLimited || emptyDir?.sizeLimit)
    if (!isLimited && volumes.length === 0) continue
    await isolate(pod, state, options, async () => {
      const containers = isLimited ? await containerUsage(observed, options) : new Map<string, number>()
      const message = exceededLimit(pod, { containers, emptyDirs: await emptyDirUsage(pod, volumes, options) })
      if (message === undefined) return
      evict({ pod, message, isPressureVictim: false })
      state.evicted.add(uidOf(pod))
      hasEvicted = true
    })
  }
  return hasEvicted
}

/** Evicts at most one pod, and none before the previous victim has stopped. */
async function relievePressure(
  pressure: PressureMonitor,
  state: EvictionState,
  options: EvictionOptions,
): Promise<void> {
  const { engine, evict, signal } = options
  if (!state.isImageDirectoryKnown) {
    pressure.setDockerDirectories(await findDockerDirectories(engine))
    state.isImageDirectoryKnown = true
  }
  const { uid: previous = '', awaitedUntilMs = 0 } = state.victim ?? {}
  if (performance.now() < awaitedUntilMs && isUp(observedOf(previous, options))) return
  const measure = async (): Promise<Shortage | undefined> =>
    (await pressure.measure()).find((each) => SIGNALS[each.signal].pressure === 'DiskPressure')
  let shortage = await measure()
  if (shortage && options.logArchive) {
    await options.logArchive.prune()
    shortage = await measure()
  }
  if (shortage) {
    await withDeadline(signal, scaledTimeout(RECLAIM_MS), () => reclaimDisk(state, options)).catch((error: unknown) => {
      signal.throwIfAborted()
      options.log.warn({ err: error }, 'disk space not reclaimed')
    })
    shortage = await measure()
  }
  const devices = shortage ? await listShortDevices(shortage, pressure, options) : []
  // While the writer is stopped, the disk fills no further, and the other pods are not the cause.
  const isExplained = (): boolean => options.diskWriters?.hasHolds(devices) ?? false
  // An evicted writer would fill another machine. The disk guard finds it by comparing samples, which takes time.
  const isDue = state.wasUnexplained || options.diskWriters === undefined
  state.wasUnexplained = shortage !== undefined && !isExplained()
  if (shortage === undefined || !isDue || isExplained()) return
  const candidates: Candidate[] = []
  const disk: ShortDisk = { shortage, devices, imageDirectory: pressure.dockerDirectories().images }
  for (const pod of evictablePods(state, options))
    if (!isBoundByData(pod)) candidates.push({ pod, usedBytes: await measureFreed(pod, disk, options) })
  const victim = chooseDiskVictim(candidates, shortage)
  if (victim === undefined || isExplained()) return
  state.victim = { uid: uidOf(victim.pod), awaitedUntilMs: performance.now() + scaledTimeout(VICTIM_WAIT_MS) }
  state.evicted.add(state.victim.uid)
  evict({ pod: victim.pod, message: pressureMessage(shortage), isPressureVictim: true })
}

/** What the pod's eviction frees on the disk that is short. A pod that is too large to measure counts as the largest. */
async function measureFreed(
  pod: Readonly<Pod>,
  { shortage, devices, imageDirectory }: ShortDisk,
  options: EvictionOptions,
): Promise<number> {
  const { dataDir } = options
  const observed = observedOf(uidOf(pod), options)
  const isShort = async (path: string): Promise<boolean> => devices.includes(await findDevice(path))
  try {
    if (SIGNALS[shortage.signal].resource === 'inodes') {
      let inodes = 0
      for (const path of listEphemeralDirectories(pod, observed, dataDir))
        if (await isShort(path)) inodes += await directoryInodes(path, options.signal)
      return inodes
    }
    const containers = (await isShort(imageDirectory))
      ? await containerUsage(observed, options)
      : new Map<string, number>()
    const volumes = (await isShort(dataDir)) ? (pod.spec.volumes ?? []) : []
    return totalBytes({ containers, emptyDirs: await emptyDirUsage(pod, volumes, options) })
  } catch (error) {
    options.signal.throwIfAborted()
    options.log.warn({ err: error, pod: pod.metadata.name }, 'storage usage not measured')
    return error instanceof DeadlineError ? Number.MAX_SAFE_INTEGER : 0
  }
}

function listShortDevices(
  { signal }: Shortage,
  pressure: PressureMonitor,
  { dataDir }: EvictionOptions,
): Promise<(number | undefined)[]> {
  const { data, images } = pressure.dockerDirectories()
  return Promise.all((signal.startsWith('nodefs') ? [dataDir] : [data, images]).map(findDevice))
}

async function findDevice(path: string): Promise<number | undefined> {
  return (await stat(path).catch(() => undefined))?.dev
}

/** Removes what no running pod needs: exited containers, the volumes of finished pods, and unused images and files. */
async function reclaimDisk(state: EvictionState, options: EvictionOptions): Promise<void> {
  const { engine, images, releaseVolumes } = options
  const released = new Set<string>()
  for (const pod of options.pods()) {
    const uid = uidOf(pod)
    const observed = observedOf(uid, options)
    const isDone = (isTerminal(pod) || state.evicted.has(uid)) && !isUp(observed)
    const old = [...observed.containers.values()].flatMap((runs) => runs.slice(isDone ? 0 : 1))
    await isolate(pod, state, options, async () => {
      for (const one of old) if (hasExited(one) && !one.isRemoved) await engine.remove(one.id)
      if (!isDone || observed.sandboxes.some(isRunning)) return
      for (const { id } of observed.sandboxes) await engine.remove(id)
      if (!state.released.has(uid)) await releaseVolumes(uid)
      released.add(uid)
    })
  }
  state.released = released
  await images.clean(0, 0)
  await options.loadedImages?.reclaim()
  await options.files?.reclaim()
}
