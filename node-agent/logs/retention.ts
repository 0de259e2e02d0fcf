/** Decides which archived logs to give up, and summarizes them. Pure. */
import type { StatsFs } from 'node:fs'
import type { ArchiveFile, WorkloadKey } from './archive-files.ts'

/** Some of a workload's lines up to `lastMs` were lost before they expired. */
export interface Discard extends WorkloadKey {
  readonly lastMs: number
}

const RETENTION_MS = 7 * 86_400_000
/** The `workload` of a discard that stands for many. */
export const ANY_WORKLOAD = ''

const MAX_SIZE = { bytes: 2 ** 30, fraction: 0.05 }
/** The space that the archive leaves free: 1.5 times the default eviction threshold. */
const RESERVE = { bytes: 1.5 * 2 ** 30, fraction: 0.15 }
/** Bounds the time and memory of a listing. */
const MAX_FILES = 12_000
const BLOCK_BYTES = 4_096
const MAX_DISCARDS_PER_NAMESPACE = 20

type Disk = Pick<StatsFs, 'bsize' | 'blocks' | 'bavail'>
type Weigh = (file: ArchiveFile) => number

const diskBytes: Weigh = ({ bytes }) => Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES

/** In bytes. */
export function sizeLimit(files: readonly ArchiveFile[], { bsize, blocks, bavail }: Disk): number {
  const resolve = ({ bytes, fraction }: typeof RESERVE): number => Math.min(bytes, fraction * blocks * bsize)
  const used = files.reduce((sum, file) => sum + diskBytes(file), 0)
  return Math.min(resolve(MAX_SIZE), used + bavail * bsize - resolve(RESERVE))
}

/** Returns the expired files, and those that exceed the limits. */
export function planRemovals(files: readonly ArchiveFile[], maxBytes: number, nowMs: number): ArchiveFile[] {
  const current = files.filter((file) => !hasExpired(file, nowMs))
  const withinCount = selectFairly(current, () => 1, MAX_FILES)
  const kept = new Set(selectFairly(withinCount, diskBytes, maxBytes))
  return files.filter((file) => !kept.has(file))
}

export function hasExpired({ lastMs }: { readonly lastMs: number }, nowMs: number): boolean {
  return nowMs - lastMs > RETENTION_MS
}

/** Leaves out the oldest files of the largest workloads in the largest namespaces, until the rest is within `limit`. */
function selectFairly(files: readonly ArchiveFile[], weigh: Weigh, limit: number): readonly ArchiveFile[] {
  if (files.reduce((sum, file) => sum + weigh(file), 0) <= limit) return files
  const newestFirst = files.toSorted((a, b) => b.lastMs - a.lastMs)
  const byWorkload = interleave(newestFirst, weigh, keyOf)
  const byNamespace = interleave(byWorkload, weigh, (file) => file.namespaceUid)
  let total = 0
  return byNamespace.filter((file) => {
    total += weigh(file)
    return total <= limit
  })
}

/** Sorts by the running total of each file's group, so that the groups have equal shares of any prefix. */
function interleave(
  files: readonly ArchiveFile[],
  weigh: Weigh,
  groupOf: (file: ArchiveFile) => string,
): ArchiveFile[] {
  const totals = new Map<string, number>()
  const ranked = files.map((file) => {
    const group = groupOf(file)
    const total = (totals.get(group) ?? 0) + weigh(file)
    totals.set(group, total)
    return { file, total }
  })
  return ranked.sort((a, b) => a.total - b.total).map(({ file }) => file)
}

/** Keeps the newest discard of each workload, and merges the older ones of a namespace that has many. */
export function mergeDiscards(discards: readonly Discard[], nowMs: number): Discard[] {
  const merged = new Map<string, Discard>()
  const counts = new Map<string, number>()
  for (const discard of discards.toSorted((a, b) => b.lastMs - a.lastMs)) {
    const { namespaceUid, lastMs } = discard
    const count = counts.get(namespaceUid) ?? 0
    if (hasExpired(discard, nowMs) || merged.has(keyOf(discard)) || count > MAX_DISCARDS_PER_NAMESPACE) continue
    const workload = count < MAX_DISCARDS_PER_NAMESPACE ? discard.workload : ANY_WORKLOAD
    merged.set(keyOf(discard), { namespaceUid, workload, lastMs })
    counts.set(namespaceUid, count + 1)
  }
  return [...merged.values()]
}

function keyOf({ namespaceUid, workload }: WorkloadKey): string {
  return `${namespaceUid}/${workload}`
}
