/** The space and the inodes of each disk, with the eviction threshold that applies to it. Pure. */
import type { Level } from '../../pressure/disk/policy.ts'
import type { FileSystem } from './low-disk.ts'
import { resolveThreshold, type Threshold } from './thresholds.ts'

export interface DiskLevel extends Level {
  readonly device: number
  /** A directory on the disk. */
  readonly path: string
}

export interface Disk extends FileSystem {
  readonly device: number
}

export function keyOfLevel({ device, resource }: DiskLevel): string {
  return `${device} ${resource}`
}

/** A disk that holds only volumes has the thresholds of `nodefs`. One with several roles has the highest of theirs. */
export function listLevels(disks: readonly Disk[], thresholds: readonly Threshold[]): DiskLevel[] {
  const levels = new Map<string, DiskLevel>()
  for (const { device, path, role, stats } of disks) {
    if (role === undefined && disks.some((other) => other.device === device && other.role)) continue
    const { bsize, bavail, blocks, ffree, files } = stats
    const readings = [
      { resource: 'disk', name: 'available', available: bavail * bsize, capacity: blocks * bsize },
      { resource: 'inodes', name: 'inodesFree', available: ffree, capacity: files },
    ] as const
    for (const { resource, name, available, capacity } of readings) {
      const limits = thresholds.find(({ signal }) => signal === `${role ?? 'nodefs'}.${name}`)
      const threshold = limits && capacity > 0 ? resolveThreshold(limits, capacity) : 0
      const level = { device, path, resource, available, threshold }
      if (threshold > (levels.get(keyOfLevel(level))?.threshold ?? 0)) levels.set(keyOfLevel(level), level)
    }
  }
  return [...levels.values()]
}
