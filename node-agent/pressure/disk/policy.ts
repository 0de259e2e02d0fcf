/**
 * Finds what is filling a disk. Pure. Size says nothing, because the largest data is usually an innocent database, and
 * neither does growth alone, because a database always grows a little. So only the disk's latest loss is attributed.
 */

export type DiskResource = 'disk' | 'inodes'

/** The space of a file system in bytes, or its inodes. */
export interface Level {
  readonly resource: DiskResource
  readonly available: number
  /** The eviction threshold. */
  readonly threshold: number
}

export interface Sample {
  /** Monotonic. */
  readonly atMs: number
  readonly available: number
  /** By location. One that could not be measured is absent. */
  readonly used: ReadonlyMap<string, number>
}

export interface Measurable {
  readonly key: string
  /** On the clock of the samples. Undefined if the file system does not record it. */
  readonly createdAtMs: number | undefined
}

export interface Loss {
  readonly amount: number
  /** Until nothing is left, at the rate of this loss. */
  readonly remainingMs: number
  /** By location; only those that grew. */
  readonly growth: ReadonlyMap<string, number>
  /** The disk was short before, and much is left. A database that catches up after a reboot must not be stopped. */
  readonly isTolerable: boolean
}

/** The bytes are six segments of PostgreSQL's write-ahead log. */
const SIGNIFICANT: Readonly<Record<DiskResource, number>> = { disk: 96 * 2 ** 20, inodes: 5_000 }
/** A slower writer keeps running, because the user may still act on the warnings. */
const HORIZON_MS = 1_800_000
const MIN_WORKLOAD_SHARE = 0.5
/** The share of the threshold down to which a workload may write if it has not caused the shortage. */
const LAST_RESERVE_SHARE = 0.5
const MAX_SAMPLES = 64
/** How old the latest sample may become while the disk has room. */
export const SAMPLE_INTERVAL_MS = 600_000

/** The least amount that is worth stopping or evicting a workload for. */
export function significantAmount({ resource, threshold }: Pick<Level, 'resource' | 'threshold'>): number {
  return Math.min(SIGNIFICANT[resource], threshold / 3)
}

/** A stopped writer starts again at this level. It is above the threshold, so that the writer does not flap. */
export function recoveryLevel(level: Level): number {
  return level.threshold + significantAmount(level)
}

/** The steps shrink with the distance to the threshold, so a disk with room is rarely measured. */
export function hasMoved(level: Level, last: Sample): boolean {
  const headroom = Math.min(level.available, last.available) - level.threshold
  return Math.abs(level.available - last.available) >= Math.max(significantAmount(level) / 3, headroom / 4)
}

/** Oldest first. A sample that adds nothing to its predecessor is replaced. */
export function addSample(samples: readonly Sample[], sample: Sample, level: Level): Sample[] {
  const [previous, last] = samples.slice(-2)
  const isRedundant =
    previous !== undefined &&
    last !== undefined &&
    last.used.size === previous.used.size &&
    last.atMs - previous.atMs < SAMPLE_INTERVAL_MS / 2 &&
    Math.abs(last.available - previous.available) < significantAmount(level) / 10 &&
    Math.abs(last.available - sample.available) < significantAmount(level) / 10
  return [...(isRedundant ? samples.slice(0, -1) : samples), sample].slice(-MAX_SAMPLES)
}

/** The latest significant loss of a disk that is short, if it would soon use up the rest and the locations explain it. */
export function explainLoss(
  level: Level,
  samples: readonly Sample[],
  locations: readonly Measurable[],
  nowMs: number,
): Loss | undefined {
  const latest = samples.at(-1)
  if (latest === undefined || level.available >= level.threshold) return undefined
  const significant = significantAmount(level)
  // On a disk that is nearly full, half of the rest is significant too.
  const start = samples.findLastIndex(
    ({ available }) => available - latest.available >= Math.max(significant / 3, Math.min(significant, available / 2)),
  )
  const baseline = samples[start]
  if (baseline === undefined) return undefined
  const amount = baseline.available - latest.available
  const remainingMs = (level.available * (nowMs - baseline.atMs)) / amount
  if (remainingMs > HORIZON_MS) return undefined
  const growth = new Map<string, number>()
  for (const { key, createdAtMs } of locations) {
    const isNew = createdAtMs !== undefined && createdAtMs > baseline.atMs
    const first = samples.slice(start).find(({ used }) => used.has(key))
    const grown = (latest.used.get(key) ?? 0) - (isNew ? 0 : (first?.used.get(key) ?? 0))
    if (grown > 0) growth.set(key, grown)
  }
  if (!isExplained(amount, growth.values())) return undefined
  const wasAlreadyShort = baseline.available < level.threshold
  const isTolerable = wasAlreadyShort && level.available >= LAST_RESERVE_SHARE * level.threshold
  return { amount, remainingMs, growth, isTolerable }
}

/** Otherwise, the host itself has written most of it, and stopping a workload would not help. */
export function isExplained(lost: number, growths: Iterable<number>): boolean {
  return [...growths].reduce((sum, each) => sum + each, 0) >= MIN_WORKLOAD_SHARE * lost
}
