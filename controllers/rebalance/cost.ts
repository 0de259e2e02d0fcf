/** Rates a placement with the scheduler's own rules, so that both agree on what is better. */
import type { ClusterCache } from '../scheduler/cache/cluster.ts'
import { prepareFilters } from '../scheduler/choose.ts'
import { FILTERS, PREFERENCES } from '../scheduler/rules/index.ts'
import { fewestUnits, resources } from '../scheduler/rules/resources.ts'
import type { Host, PlacementRequest, Rule } from '../scheduler/rules/rule.ts'

/** The cost of running a group of workloads on one machine. Lower is better. */
export interface Cost {
  /** The number of required spread rules that the placement violates. */
  readonly violations: number
  /** The score of the preferred spread rules. */
  readonly preference: number
  /** The machine's load times the group's size, so that one large move beats several small ones. */
  readonly load: number
  /** The score for the number of workloads on the machine. */
  readonly unitCount: number
}

/** A group of workloads, and the cluster in which it is rated. */
export interface Placement {
  readonly cluster: ClusterCache
  readonly requests: readonly PlacementRequest[]
}

export const ZERO_COST: Cost = { violations: 0, preference: 0, load: 0, unitCount: 0 }

/** A component matters only if all earlier ones are equal. */
const PRIORITY: readonly (keyof Cost)[] = ['violations', 'preference', 'load', 'unitCount']
/** Smaller differences are rounding errors. */
const EPSILON = 1e-12

const REQUIRED_SPREAD = FILTERS.filter(isSpreadRule)
const PREFERRED_SPREAD = PREFERENCES.filter(isSpreadRule)

/** The group must not be placed in the cluster. `size` is the load that it adds to its current machine. */
export function costOn(host: Host, placement: Placement, size: number): Cost {
  return {
    violations: countViolations(host, placement),
    preference: sumScores(PREFERRED_SPREAD, host, placement),
    load: loadOn(host, placement) * size,
    unitCount: sumScores([fewestUnits], host, placement),
  }
}

/** The scheduler's score for the machine's requested resources. */
export function loadOn(host: Host, placement: Placement): number {
  return sumScores([resources], host, placement)
}

export function subtractCosts(a: Cost, b: Cost): Cost {
  return {
    violations: a.violations - b.violations,
    preference: a.preference - b.preference,
    load: a.load - b.load,
    unitCount: a.unitCount - b.unitCount,
  }
}

/** Whether `a` is greater than `b` in the most important component in which they differ. */
export function exceeds(a: Cost, b: Cost): boolean {
  for (const component of PRIORITY) {
    const difference = a[component] - b[component]
    if (Math.abs(difference) > EPSILON) return difference > 0
  }
  return false
}

function isSpreadRule(rule: Rule): boolean {
  return rule.spreadsInstances || rule.name === 'podAffinity'
}

function countViolations(host: Host, { cluster, requests }: Placement): number {
  const filters = requests.flatMap((request) => prepareFilters(request, cluster, REQUIRED_SPREAD))
  return filters.filter((filter) => filter.rejects(host)).length
}

function sumScores(rules: readonly Rule[], host: Host, { cluster, requests }: Placement): number {
  let sum = 0
  for (const rule of rules) {
    for (const request of requests) {
      const scoreHost = rule.score?.(rule.constraintOf(request), request, cluster)
      sum += scoreHost?.(host) ?? 0
    }
  }
  return sum
}
