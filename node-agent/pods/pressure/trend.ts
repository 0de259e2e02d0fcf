/** Warns of a disk that is filling steadily, long before it is low. Pure. */
import type { MachineWarning } from '../../../lib/domain/machines/warnings.ts'
import { type DiskLevel, keyOfLevel } from './levels.ts'

/** What was available on each disk, by `keyOfLevel`. */
export interface TrendPoint {
  readonly atMs: number
  readonly available: ReadonlyMap<string, number>
}

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
/** The most urgent comes first. A longer forecast needs a longer observation. */
const FORECASTS = [
  { periodMs: MINUTE_MS, horizonMs: 20 * MINUTE_MS, text: '20 minutes' },
  { periodMs: 20 * MINUTE_MS, horizonMs: 12 * HOUR_MS, text: '12 hours' },
  { periodMs: 8 * HOUR_MS, horizonMs: 7 * 24 * HOUR_MS, text: '7 days' },
] as const
/** The slowest of this many consecutive periods counts, so that a single download is not a trend. */
const PERIODS = 3
const MAX_POINTS = (PERIODS * 8 * HOUR_MS) / MINUTE_MS + 1
/** A warning ends only this far beyond its horizon, so that it does not flap. */
const RECOVERY_MARGIN = 1.5

/** Keeps one point a minute, oldest first. */
export function addPoint(
  points: readonly TrendPoint[],
  levels: readonly DiskLevel[],
  atMs: number,
): readonly TrendPoint[] {
  const last = points.at(-1)
  if (last && atMs - last.atMs < MINUTE_MS) return points
  const available = new Map(levels.map((level) => [keyOfLevel(level), level.available]))
  return [...points, { atMs, available }].slice(-MAX_POINTS)
}

export function findFillingDisk(
  levels: readonly DiskLevel[],
  points: readonly TrendPoint[],
  wasFilling: boolean,
): MachineWarning | undefined {
  for (const { periodMs, horizonMs, text } of FORECASTS)
    for (const level of levels) {
      const lossPerMs = findSteadyLoss(points, keyOfLevel(level), periodMs)
      const expectedLoss = lossPerMs * horizonMs * (wasFilling ? RECOVERY_MARGIN : 1)
      if (lossPerMs <= 0 || level.available - expectedLoss >= level.threshold) continue
      const name = level.resource === 'disk' ? 'space' : 'inodes'
      const forecast = `at its current rate, the disk of ${level.path} runs out of ${name} within about ${text}`
      const remedy = 'see what grows with "flotilla volume list", and delete files or enlarge the disk'
      return { type: 'DiskSpaceLow', reason: 'DiskFillingUp', message: `${forecast}; ${remedy}` }
    }
  return undefined
}

/** Per millisecond; 0 until all periods have been observed. */
function findSteadyLoss(points: readonly TrendPoint[], key: string, periodMs: number): number {
  const step = periodMs / MINUTE_MS
  const rates = Array.from({ length: PERIODS }, (_, age) => {
    const [start, end] = [points.at(-1 - (age + 1) * step), points.at(-1 - age * step)]
    const [before, after] = [start?.available.get(key), end?.available.get(key)]
    return start && end && before !== undefined && after !== undefined ? (before - after) / (end.atMs - start.atMs) : 0
  })
  return Math.min(...rates)
}
