/**
 * Runs every compared system in each round, so that changing host load affects all of them. Warm-up rounds are not
 * recorded.
 */
import type { Figure, Goal, Unit } from './figure.ts'

/** Collects the values of all runs under `who` and `what`, in the order in which they were first named. */
export interface Collector {
  add(who: string, what: string, unit: Unit, value: number, bar?: Goal): void
  figures(): Figure[]
}

export function collector(): Collector {
  const kept = new Map<string, Figure & { readonly runs: number[] }>()
  return {
    add(who, what, unit, value, bar) {
      const key = `${what}\n${who}`
      const figure = kept.get(key) ?? { who, what, unit, runs: [], ...(bar && { bar }) }
      figure.runs.push(value)
      kept.set(key, figure)
    },
    figures: () => [...kept.values()],
  }
}

export type Round = (collect: Collector, round: number) => Promise<void>

let isSingleRound = false

/** For a caller that repeats the whole benchmark itself. */
export async function withSingleRound<T>(measure: () => Promise<T>): Promise<T> {
  isSingleRound = true
  try {
    return await measure()
  } finally {
    isSingleRound = false
  }
}

/** FLOTILLA_BENCH_ROUNDS sets the number of rounds of every repeated measurement. */
export function countRounds(preferred: number): number {
  if (isSingleRound || preferred === 1) return 1
  return Number(process.env.FLOTILLA_BENCH_ROUNDS ?? preferred)
}

/** Runs `warmups` unrecorded rounds, then `count` recorded ones. */
export async function rounds(count: number, warmups: number, round: Round): Promise<Figure[]> {
  const thrownAway = collector()
  for (let i = 0; i < warmups; i++) await round(thrownAway, i)
  const collect = collector()
  for (let i = 0; i < countRounds(count); i++) await round(collect, warmups + i)
  return collect.figures()
}
