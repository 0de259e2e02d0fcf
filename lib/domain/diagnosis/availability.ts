/** Sorts and groups problems by whether their objects are down or degraded. Runs in browsers too. */
import { type Extent, formatRef, isStoreOutage, type Problem } from './report.ts'

export type Availability = 'down' | 'degraded'

export function availabilityOf({ isDown, isDegraded }: Extent): Availability | undefined {
  if (isDown) return 'down'
  return isDegraded ? 'degraded' : undefined
}

/** The names of the objects that are in this state. */
export function listNames(problems: readonly Problem[], availability: Availability | undefined): string[] {
  return problems.filter((problem) => availabilityOf(problem) === availability).map(({ object }) => formatRef(object))
}

/** Lower is more urgent. An outage of the store comes first, because the rest of the report may then be outdated. */
export function rankByUrgency(problems: readonly Problem[]): number {
  if (problems.some(isStoreOutage)) return 0
  return problems.some(({ isDown, cause }) => isDown || cause.reason === 'NoLeader') ? 1 : 2
}

export function sortByUrgency(problems: readonly Problem[]): Problem[] {
  return problems.toSorted((a, b) => rankByUrgency([a]) - rankByUrgency([b]))
}
