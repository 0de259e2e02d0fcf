/** Turns the results of two builds into ratios, and marks the losses. */
import type { BenchmarkOutput, Figure } from './figure.ts'
import { collector } from './rounds.ts'
import { median } from './statistics.ts'

export const MAX_LOSS_PERCENT = 15

export interface RoundPair {
  readonly current: BenchmarkOutput
  readonly baseline: BenchmarkOutput
}

/** Ratios are taken within each round. Peers and the ratios to them are left out. */
export function compareBuilds(pairs: readonly RoundPair[], baselineName: string): Figure[] {
  const values = collector()
  const ratios = collector()
  const rates = new Set<string>()
  for (const { current, baseline } of pairs) {
    for (const { who, what, unit, runs } of current.figures.filter(isOwnMeasurement)) {
      const earlier = baseline.figures.find((figure) => figure.who === who && figure.what === what)
      if (earlier === undefined) continue
      const label = who.toLowerCase() === 'flotilla' ? what : `${who}: ${what}`
      const now = median(runs)
      const before = median(earlier.runs)
      values.add('this build', label, unit, now)
      values.add(baselineName, label, unit, before)
      ratios.add(`this build ÷ ${baselineName}`, label, '×', now === before ? 1 : now / before)
      if (unit === '/s') rates.add(label)
    }
  }
  const marked = ratios.figures().map((ratio) => markLoss(ratio, rates.has(ratio.what)))
  return [...marked, ...values.figures()]
}

/**
 * Measures again only after a loss, and returns the figures that have lost both times. A p99 latency cannot confirm
 * one: a build that is compared with itself often loses 25% or more in it.
 */
export async function findConfirmedLosses(measure: () => Promise<readonly Figure[]>): Promise<Figure[]> {
  const findLosses = async () =>
    (await measure()).filter(({ what, lossPercent }) => lossPercent !== undefined && !what.endsWith(': p99'))
  const first = await findLosses()
  if (first.length === 0) return []
  return (await findLosses()).filter(({ what }) => first.some((loss) => loss.what === what))
}

function isOwnMeasurement({ who, unit }: Figure): boolean {
  return /^(flotilla|server|controllers|agent|here)\b/i.test(who) && unit !== '×'
}

function markLoss(ratio: Figure, isHigherBetter: boolean): Figure {
  const growthPercent = Math.round((median(ratio.runs) - 1) * 100)
  const lossPercent = isHigherBetter ? -growthPercent : growthPercent
  return lossPercent > MAX_LOSS_PERCENT ? { ...ratio, lossPercent } : ratio
}
