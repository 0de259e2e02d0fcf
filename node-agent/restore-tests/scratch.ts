/** The scratch space of a restore test, and the limit on its size. */
import { join } from 'node:path'
import type { RestoredDirectory } from '../../lib/domain/restic/restore.ts'
import { formatBytes } from '../../lib/util/quantities.ts'
import { readDisk } from '../pods/pressure/monitor.ts'
import { findShortages, type Threshold } from '../pods/pressure/thresholds.ts'

export interface Scratch {
  /** The test's uid. */
  readonly uid: string
  /** Holds all files of the test. While it exists, the test has not been cleaned up. */
  readonly directory: string
}

/** The restored directories, by the name of their claim or Unit. */
export type Copies = ReadonlyMap<string, readonly RestoredDirectory[]>

export interface CommandOutcome {
  /** Undefined if the command was interrupted. */
  readonly exitCode: number | undefined
  readonly output: string
}

export interface Disk {
  readonly role: 'nodefs' | 'imagefs'
  readonly path: string
}

/** Stays free in addition to the eviction threshold. */
const MARGIN = { fraction: 0.05, maxBytes: 2 ** 30, maxInodes: 50_000 }

export function scratchRoot(dataDir: string): string {
  return join(dataDir, 'agent', 'restore-tests')
}

/** Throws if writing `neededBytes` would bring the disk close to the point at which pods are evicted. */
export async function requireRoom(
  { role, path }: Disk,
  neededBytes: number,
  thresholds: readonly Threshold[],
): Promise<void> {
  const readings = await readDisk(role, path)
  const bytes = readings[`${role}.available`]
  const inodes = readings[`${role}.inodesFree`]
  if (!bytes || !inodes) throw new Error(`cannot measure the free space in ${path}; check its disk`)
  const spareBytes = bytes.available - Math.min(MARGIN.maxBytes, MARGIN.fraction * bytes.capacity)
  const spareInodes = inodes.available - Math.min(MARGIN.maxInodes, MARGIN.fraction * inodes.capacity)
  const [shortage] = findShortages(thresholds, {
    [`${role}.available`]: { ...bytes, available: spareBytes - neededBytes },
    [`${role}.inodesFree`]: { ...inodes, available: spareInodes },
  })
  if (shortage === undefined) return
  const advice = 'free some space, or choose another machine with --machine or restoreTest.machineName'
  if (neededBytes === 0 || shortage.signal.endsWith('inodesFree'))
    throw new Error(`the test was stopped because the disk of ${path} is almost full; ${advice}`)
  const usable = formatBytes(Math.max(0, spareBytes - shortage.threshold))
  throw new Error(`the copy needs ${formatBytes(neededBytes)}, but ${path} has room for ${usable}; ${advice}`)
}
