/** Types for benchmarks and their results. */
import { median } from './statistics.ts'

export type Unit = 'µs' | 'ms' | 's' | '/s' | 'KB' | 'MB' | 'GB' | '%' | 'events' | '×'

/** The target for a figure. */
export interface Goal {
  readonly at: 'most' | 'least'
  readonly value: number
}

export interface Figure {
  /** For example `create/s, 32 connections`. */
  readonly what: string
  /** The system that was measured: Flotilla or a peer in the same run. */
  readonly who: string
  readonly unit: Unit
  /** One value per run. The median is reported. */
  readonly runs: readonly number[]
  readonly bar?: Goal
  /** Set on a ratio to an earlier build if this build is notably worse. */
  readonly lossPercent?: number
}

/** A published figure that was not measured in this run. */
export interface Reference {
  readonly what: string
  readonly source: string
}

export interface BenchmarkOutput {
  readonly figures: readonly Figure[]
  readonly references?: readonly Reference[]
  /** Caveats for interpreting the figures. */
  readonly notes?: readonly string[]
}

export interface Settings {
  /** Smoke test mode, with fewer and shorter runs. */
  readonly quick: boolean
  /** Prints progress, which is not part of the result. */
  readonly report: (text: string) => void
}

export interface Benchmark {
  readonly name: string
  /** Describes what the benchmark measures. */
  readonly asks: string
  /** Returns the reason if the benchmark cannot run on this host. */
  readonly lacking?: () => string | undefined
  readonly run: (settings: Settings) => Promise<BenchmarkOutput>
}

export const atMost = (value: number): Goal => ({ at: 'most', value })
export const atLeast = (value: number): Goal => ({ at: 'least', value })

/** Returns `met`, or the percentage by which the median misses the target or falls behind an earlier build. */
export function verdict({ runs, bar, lossPercent }: Figure): string | undefined {
  if (lossPercent !== undefined) return `LOSS of ${lossPercent} %`
  if (bar === undefined) return undefined
  const value = median(runs)
  if (bar.at === 'most' ? value <= bar.value : value >= bar.value) return 'met'
  if (bar.value === 0) return 'missed'
  return `misses by ${Math.ceil(Math.abs(value / bar.value - 1) * 100)} %`
}
