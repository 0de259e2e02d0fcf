/** Runs the filters and scores of all rules to select a machine for one unit. */
import { type Eligible, type SoftScore, TOO_MANY } from './cache/eligible.ts'
import { FILTERS, PREFERENCES, SCORES } from './rules/index.ts'
import type { Cluster, Filter, Host, PlacementRequest, Rejection, Rule, Score } from './rules/rule.ts'
import { findStateHosts } from './rules/state.ts'

interface Candidates extends Cluster {
  /** The machines that pass the filters that depend only on the machine. */
  eligible(request: PlacementRequest): Eligible
}

const DYNAMIC_FILTERS = FILTERS.filter(({ isMachineOnly }) => !isMachineOnly)
const EXECUTION_FILTERS = FILTERS.filter(({ requiredDuringExecution }) => requiredDuringExecution)
const RETURNING = FILTERS.filter(
  ({ requiredDuringExecution, checksCapacity }) => requiredDuringExecution || checksCapacity,
)
const NARROWING = FILTERS.filter(({ preFilter }) => preFilter)
const LAST_CACHED_PREFERENCE = PREFERENCES.findLastIndex(({ isMachineOnly }) => isMachineOnly)
/** Preferences that are neither cached per constraint set nor part of the load heap. */
const CHANGING_PREFERENCES = PREFERENCES.flatMap((rule, position) =>
  rule.isMachineOnly ? [] : [{ rule, outranksCache: position < LAST_CACHED_PREFERENCE }],
)

/** The score of a preference that changes with the placed units. */
interface ChangingScore extends SoftScore {
  /** It takes precedence over a machine-only score. */
  readonly outranksCache: boolean
}

interface NamedFilter extends Filter {
  readonly rule: string
}

export function prepareFilters(
  request: PlacementRequest,
  cluster: Cluster,
  rules: readonly Rule[] = FILTERS,
): NamedFilter[] {
  const filters: NamedFilter[] = []
  for (const rule of rules) {
    const filter = rule.filter?.(rule.constraintOf(request), request, cluster)
    if (filter) filters.push({ rule: rule.name, ...filter })
  }
  return filters
}

/** Returns the rejection of the first filter that fails. */
export function firstRejection(filters: readonly NamedFilter[], host: Host): Rejection | undefined {
  const filter = filters.find(({ rejects }) => rejects(host))
  return filter && { rule: filter.rule, ...filter.explain(host) }
}

export function allRejections(filters: readonly NamedFilter[], host: Host): Rejection[] {
  return filters.filter(({ rejects }) => rejects(host)).map(({ rule, explain }) => ({ rule, ...explain(host) }))
}

/** Returns why a placed unit must be evicted from its machine. */
export function findEvictionReason(request: PlacementRequest, cluster: Cluster, host: Host): Rejection | undefined {
  return firstRejection(prepareFilters(request, cluster, EXECUTION_FILTERS), host)
}

/** Returns why an evicted unit cannot return. Its capacity may have been reassigned in the meantime. */
export function findReturnRejection(request: PlacementRequest, cluster: Cluster, host: Host): Rejection | undefined {
  return firstRejection(prepareFilters(request, cluster, RETURNING), host)
}

/** Returns the best feasible machine, if any. */
export function selectBestHost(request: PlacementRequest, cluster: Candidates): Host | undefined {
  const filters = prepareFilters(request, cluster, DYNAMIC_FILTERS)
  const accepts = (host: Host) => !filters.some(({ rejects }) => rejects(host))
  const eligible = cluster.eligible(request)
  const stateHost = findStateHosts([request], cluster).find((host) => eligible.has(host) && accepts(host))
  if (stateHost) return stateHost
  for (const rule of NARROWING) {
    const candidates = rule.preFilter?.(rule.constraintOf(request), cluster)
    if (candidates) return scan(request, cluster, sortHosts(candidates).filter(eligible.has), accepts)
  }
  const preferences = prepareChangingScores(request, cluster)
  // The heap is ordered by the machine-only scores, and its search can apply one more score after those.
  const overridesOrder = eligible.scores.size > 0 && preferences.some(({ outranksCache }) => outranksCache)
  const canUseHeap = preferences.length <= 1 && !overridesOrder
  const found = canUseHeap ? eligible.byLoad(request).best(accepts, preferences[0]) : TOO_MANY
  return found === TOO_MANY ? scan(request, cluster, eligible.hosts(), accepts) : found
}

function prepareChangingScores(request: PlacementRequest, cluster: Cluster): ChangingScore[] {
  return CHANGING_PREFERENCES.flatMap(({ rule, outranksCache }) => {
    const constraint = rule.constraintOf(request)
    const score = rule.score?.(constraint, request, cluster)
    if (!score) return []
    const min = rule.cacheHints?.minScore?.(constraint, request, cluster) ?? Number.NEGATIVE_INFINITY
    return { score, min, outranksCache }
  })
}

function sortHosts(hosts: ReadonlySet<Host>): Host[] {
  return [...hosts].sort((a, b) => a.index - b.index)
}

/** Filters run only on machines that score better than the best so far. */
function scan(
  request: PlacementRequest,
  cluster: Candidates,
  hosts: readonly Host[],
  accepts: (host: Host) => boolean,
): Host | undefined {
  const scores = scoresFor(request, cluster)
  const least = scores.map(() => Number.POSITIVE_INFINITY)
  let found: Host | undefined
  for (const host of hosts) {
    if ((found && !isBetter(scores, host, least)) || !accepts(host)) continue
    found = host
    for (const [at, score] of scores.entries()) least[at] = score(host)
  }
  return found
}

function isBetter(scores: readonly Score[], host: Host, least: readonly number[]): boolean {
  for (let at = 0; at < scores.length; at++) {
    const difference = (scores[at]?.(host) ?? 0) - (least[at] ?? 0)
    if (difference !== 0) return difference < 0
  }
  return false
}

/** Returns the scores in order of precedence. */
export function scoresFor(request: PlacementRequest, cluster: Candidates): Score[] {
  const { scores } = cluster.eligible(request)
  return SCORES.flatMap((rule) => {
    if (!rule.isMachineOnly) return rule.score?.(rule.constraintOf(request), request, cluster) ?? []
    const known = scores.get(rule.name)
    return known ? [({ index }: Host) => known[index] ?? 0] : []
  })
}
