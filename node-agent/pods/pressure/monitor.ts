/** Measures the machine's free memory and disk, and derives the MemoryPressure and DiskPressure conditions. */

import { access, constants, stat, statfs } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import type { NewCondition } from '../../../lib/controller/conditions.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { PRESSURES, type Pressure } from '../../../lib/domain/machines/pressure.ts'
import type { MachineWarning } from '../../../lib/domain/machines/warnings.ts'
import { type Clock, sleep, systemClock } from '../../../lib/time/clock.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import type { ConditionRegistry } from '../../machine/conditions.ts'
import { readMemory } from '../../pressure/readings.ts'
import { openCgroups } from '../../stats/cgroups.ts'
import type { DockerDirectories } from '../docker-directories.ts'
import { volumesRoot } from '../volumes/presence.ts'
import { requireResponsive } from '../volumes/responsive.ts'
import { type Disk, type DiskLevel, listLevels } from './levels.ts'
import { type FileSystem, findLowDisk } from './low-disk.ts'
import { findShortages, formatAmount, parseThresholds, type Readings, type Shortage, SIGNALS } from './thresholds.ts'
import { addPoint, findFillingDisk, type TrendPoint } from './trend.ts'

interface MonitorOptions {
  readonly dataDir: string
  /** See `parseThresholds`. */
  readonly evictionHard?: string | undefined
  /** The disks of these copies are watched too. */
  readonly listCopies?: () => readonly Copy[]
  readonly conditions?: ConditionRegistry
  readonly clock?: Clock
}

export interface PressureMonitor extends Runnable {
  /** Measures now, and updates the conditions. */
  measure(): Promise<readonly Shortage[]>
  /** The conditions that are True. */
  active(): readonly Pressure[]
  conditions(): readonly NewCondition[]
  /** Reads the watched disks now, and those of `paths`. */
  readLevels(paths: readonly string[]): Promise<DiskLevel[]>
  diskWarning(): MachineWarning | undefined
  /** Calls `onChange` whenever a condition or the warning changes, until the returned function is called. */
  subscribe(onChange: () => void): () => void
  /** Docker is not queried before the first pod; until then its default directory is measured. */
  setDockerDirectories(directories: DockerDirectories): void
  dockerDirectories(): DockerDirectories
}

/** The kubelet's housekeeping interval. */
export const MONITOR_INTERVAL_MS = 10_000
/** A condition stays True for this long after the shortage, so that it does not flap. Pods wait meanwhile. */
const TRANSITION_MS = 30_000
const STATFS_MS = 5_000

const REASONS = {
  MemoryPressure: { True: 'InsufficientMemory', False: 'SufficientMemory', healthy: 'enough memory is available' },
  DiskPressure: { True: 'InsufficientDisk', False: 'SufficientDisk', healthy: 'enough disk space is available' },
} as const

/** Resolves after the first measurement. Rejects if `evictionHard` is invalid. */
export async function openPressureMonitor(options: MonitorOptions): Promise<PressureMonitor> {
  const { dataDir, evictionHard, listCopies = () => [], clock = systemClock } = options
  const thresholds = parseThresholds(evictionHard)
  const listeners = new Set<() => void>()
  const latest = new Map<Pressure, { readonly shortage: Shortage; readonly atMs: number }>()
  let docker: DockerDirectories = { data: '/var/lib/docker', images: '/var/lib/docker' }
  const conditions = () => PRESSURES.map((type) => conditionOf(type, latest.get(type)?.shortage))
  const measure = async () => {
    const imageDisks = [...new Set([docker.images, docker.data])].map((path) => readDisk('imagefs', path))
    const disks = await Promise.all([readDisk('nodefs', dataDir), ...imageDisks])
    const shortages = [{ 'memory.available': readMemory(openCgroups()) }, ...disks].flatMap((readings) =>
      findShortages(thresholds, readings),
    )
    const before = conditions()
    const atMs = clock.monotonicMs()
    for (const type of PRESSURES) {
      const shortage = shortages.find(({ signal }) => SIGNALS[signal].pressure === type)
      if (shortage) latest.set(type, { shortage, atMs })
      else if (atMs - (latest.get(type)?.atMs ?? atMs) >= TRANSITION_MS) latest.delete(type)
    }
    if (!isDeepStrictEqual(before, conditions())) for (const listener of listeners) listener()
    return shortages
  }
  let diskWarning: MachineWarning | undefined
  let trend: readonly TrendPoint[] = []
  const readDisks = (paths: readonly string[] = []): Promise<Disk[]> =>
    readFileSystems(dataDir, docker, [...listDataPaths(listCopies(), dataDir), ...paths])
  const checkDisks = async (): Promise<void> => {
    const before = diskWarning
    const disks = await readDisks()
    const levels = listLevels(disks, thresholds)
    trend = addPoint(trend, levels, clock.monotonicMs())
    const wasFilling = before?.reason === 'DiskFillingUp'
    const wasLow = before !== undefined && !wasFilling
    diskWarning = findLowDisk(disks, thresholds, wasLow) ?? findFillingDisk(levels, trend, wasFilling)
    if (!isDeepStrictEqual(before, diskWarning)) for (const listener of listeners) listener()
  }
  const owner = options.conditions?.own([...PRESSURES, 'DiskSpaceLow'])
  const publish = (): void => owner?.set([...conditions(), diskWarning])
  await Promise.all([measure(), checkDisks()])
  publish()
  listeners.add(publish)
  return {
    name: 'pressure',
    start: async (signal) => {
      while (await sleep(clock, MONITOR_INTERVAL_MS, signal)) await Promise.all([measure(), checkDisks()])
    },
    measure,
    conditions,
    readLevels: async (paths) => listLevels(await readDisks(paths), thresholds),
    diskWarning: () => diskWarning,
    active: () => [...latest.keys()],
    subscribe: (onChange) => {
      listeners.add(onChange)
      return () => void listeners.delete(onChange)
    },
    dockerDirectories: () => docker,
    setDockerDirectories: (directories) => {
      docker = directories
    },
  }
}

/** The message leaves out the available amount, which would cause a write with every measurement. */
function conditionOf(type: Pressure, shortage: Shortage | undefined): NewCondition {
  if (shortage === undefined)
    return { type, status: 'False', reason: REASONS[type].False, message: REASONS[type].healthy }
  const message = `${shortage.signal} fell below the eviction threshold of ${formatAmount(shortage.signal, shortage.threshold)}`
  return { type, status: 'True', reason: REASONS[type].True, message }
}

/** No readings if the directory does not exist or its file system does not respond. */
export async function readDisk(name: 'nodefs' | 'imagefs', path: string): Promise<Readings> {
  const disk = await withDeadline(undefined, STATFS_MS, () => statfs(path)).catch(() => undefined)
  if (disk === undefined) return {}
  return {
    [`${name}.available`]: { available: disk.bavail * disk.bsize, capacity: disk.blocks * disk.bsize },
    [`${name}.inodesFree`]: { available: disk.ffree, capacity: disk.files },
  }
}

/** Omits those that are missing, unresponsive or read-only. The root of an image-based OS is always full. */
async function readFileSystems(
  dataDir: string,
  docker: DockerDirectories,
  dataPaths: readonly string[],
): Promise<Disk[]> {
  const locations: Omit<FileSystem, 'stats'>[] = [
    { path: dataDir, role: 'nodefs' },
    { path: docker.data, role: 'imagefs' },
    { path: docker.images, role: 'imagefs' },
    { path: volumesRoot(dataDir) },
    { path: '/' },
    ...dataPaths.map((path) => ({ path })),
  ]
  const read = async (location: Omit<FileSystem, 'stats'>): Promise<Disk> => {
    await requireResponsive(location.path)
    await access(location.path, constants.W_OK)
    return { ...location, device: (await stat(location.path)).dev, stats: await statfs(location.path) }
  }
  const reads = locations.map((location) => withDeadline(undefined, STATFS_MS, () => read(location)).catch(() => []))
  return (await Promise.all(reads)).flat()
}

/** Those of `local` and `hostPath` volumes and of Units, which may be on any disk. */
function listDataPaths(copies: readonly Copy[], dataDir: string): string[] {
  const inUse = copies.filter(({ status }) => status?.role === 'Current' && status.report?.state === 'Present')
  const paths = inUse.flatMap(({ status }) => status?.report?.paths ?? [])
  return [...new Set(paths)].filter((path) => !isWithin(path, volumesRoot(dataDir)))
}
