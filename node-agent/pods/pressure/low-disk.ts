/** Warns of a file system that is filling up, before pods are evicted. Pure. */
import type { StatsFs } from 'node:fs'
import type { MachineWarning } from '../../../lib/domain/machines/warnings.ts'
import { resolveThreshold, type Signal, type Threshold } from './thresholds.ts'

export interface FileSystem {
  readonly path: string
  /** Selects the eviction thresholds that apply to it, if any do. */
  readonly role?: 'nodefs' | 'imagefs'
  readonly stats: Pick<StatsFs, 'bsize' | 'blocks' | 'bfree' | 'bavail' | 'files' | 'ffree'>
}

/** Less than the 15% at which unused images are collected, because that needs no operator. */
const LOW_SPACE = { fraction: 0.1, amount: 100 * 2 ** 30 }
const LOW_INODES = { fraction: 0.1 }
/** Keeps the warning ahead of evictions on a small disk, and with custom thresholds. */
const EVICTION_MARGIN = 1.5
/** A warning ends only this far above its threshold, so that it does not flap. */
const RECOVERY_MARGIN = 1.1

/** The message has whole percentages, because each change of it is a write. */
export function findLowDisk(
  fileSystems: readonly FileSystem[],
  evictionThresholds: readonly Threshold[],
  wasLow: boolean,
): MachineWarning | undefined {
  const evictionLevel = (signal: Signal | undefined, capacity: number): number => {
    const threshold = evictionThresholds.find((each) => each.signal === signal)
    return threshold ? resolveThreshold(threshold, capacity) : 0
  }
  const [lowest] = fileSystems
    .flatMap(listResources)
    .filter(({ available, capacity, limits, signal }) => {
      const level = Math.max(resolveThreshold(limits, capacity), EVICTION_MARGIN * evictionLevel(signal, capacity))
      return capacity > 0 && available < level * (wasLow ? RECOVERY_MARGIN : 1)
    })
    .map((resource) => ({ ...resource, percent: Math.floor((100 * resource.available) / resource.capacity) + 1 }))
    .sort((a, b) => a.percent - b.percent)
  if (lowest === undefined) return undefined
  const { path, name, percent } = lowest
  const message = `the disk of ${path} has less than ${percent}% of its ${name} free; delete files or enlarge it`
  return { type: 'DiskSpaceLow', reason: name === 'inodes' ? 'InodesLow' : 'DiskSpaceLow', message }
}

interface Resource {
  readonly path: string
  readonly name: 'space' | 'inodes'
  readonly available: number
  readonly capacity: number
  readonly limits: Omit<Threshold, 'signal'>
  readonly signal: Signal | undefined
}

function listResources({ path, role, stats }: FileSystem): Resource[] {
  // As in df, reserved blocks count as neither used nor available.
  const usableBlocks = stats.blocks - stats.bfree + stats.bavail
  const space = { available: stats.bavail * stats.bsize, capacity: usableBlocks * stats.bsize }
  const inodes = { available: stats.ffree, capacity: stats.files }
  return [
    { path, name: 'space', ...space, limits: LOW_SPACE, signal: role && `${role}.available` },
    { path, name: 'inodes', ...inodes, limits: LOW_INODES, signal: role && `${role}.inodesFree` },
  ]
}
