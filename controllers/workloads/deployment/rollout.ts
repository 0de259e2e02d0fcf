/** The rollout arithmetic: the next size of each ReplicaSet, within `maxSurge` and `maxUnavailable`. Pure. */
import type { ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { byAge } from '../shared/values.ts'
import { limitsOf, type Observed, replicasOf } from './sizes.ts'

/** The Deployment's `spec.replicas` when the ReplicaSet was last scaled. */
export const DESIRED_REPLICAS = 'deployment.kubernetes.io/desired-replicas'

type Set = Readonly<ReplicaSet>

interface Targets {
  readonly newSet: number
  /** A ReplicaSet that is not listed keeps its size. */
  readonly oldSets: ReadonlyMap<Set, number>
}

/** `oldSets` are sorted by revision. */
export function targetSizes(observed: Observed, newSet: Set | undefined, oldSets: readonly Set[]): Targets {
  const { deployment, remainingPods } = observed
  const { desired, surge } = limitsOf(deployment)
  const current = newSet ? replicasOf(newSet) : 0
  const latestFirst = [...(newSet ? [newSet] : []), ...oldSets.toReversed()]
  const active = latestFirst.filter((set) => replicasOf(set) > 0)
  const wasScaled = active.some(
    ({ metadata }) => Number(metadata.annotations?.[DESIRED_REPLICAS] ?? desired) !== desired,
  )
  if (wasScaled || (deployment.spec.paused && active.length <= 1)) {
    const total = active.length > 1 && desired > 0 ? desired + surge : desired
    const sizes = scaleProportionally(active.length > 0 ? active : latestFirst.slice(0, 1), total)
    return { newSet: (newSet && sizes.get(newSet)) ?? 0, oldSets: sizes }
  }
  if (deployment.spec.paused) return { newSet: current, oldSets: new Map() }
  if (deployment.spec.strategy?.type === 'Recreate') {
    const isDrained = oldSets.every((set) => replicasOf(set) + (set.status?.replicas ?? 0) + remainingPods(set) === 0)
    return { newSet: isDrained ? desired : current, oldSets: new Map(oldSets.map((set) => [set, 0])) }
  }
  const room = Math.max(0, desired + surge - sum(active, replicasOf))
  return { newSet: Math.min(desired, current + room), oldSets: scaleDownOld(observed, newSet, oldSets) }
}

/** Divides `total` in proportion to the current sizes. The first ReplicaSet gets the remainder. */
function scaleProportionally(sets: readonly Set[], total: number): Map<Set, number> {
  const before = Math.max(1, sum(sets, replicasOf))
  const share = (set: Set): number => Math.floor((replicasOf(set) * total) / before)
  const remainder = total - sum(sets, share)
  return new Map(sets.map((set, at) => [set, share(set) + (at === 0 ? remainder : 0)]))
}

/** Removes unavailable and isolated old replicas first, then reachable ones as far as minimum availability allows. */
function scaleDownOld(
  { deployment, sets, cutOffPods = () => 0 }: Observed,
  newSet: Set | undefined,
  oldSets: readonly Set[],
): Map<Set, number> {
  if (sum(oldSets, replicasOf) === 0) return new Map()
  const { desired, unavailable } = limitsOf(deployment)
  const reachable = (set: Set): number => countAvailable(set, cutOffPods(set))
  const minAvailable = desired - unavailable
  let budget = sum(oldSets, replicasOf) + (newSet ? countAvailable(newSet) : 0) - minAvailable
  const targets = new Map<Set, number>()
  for (const set of oldSets.toSorted(byAge)) {
    const unhealthy = Math.min(replicasOf(set) - reachable(set), Math.max(0, budget))
    targets.set(set, replicasOf(set) - unhealthy)
    budget -= unhealthy
  }
  let spare = Math.min(budget, sum(sets, reachable) - minAvailable)
  for (const [set, size] of targets) {
    const removed = Math.min(size, Math.max(0, spare))
    targets.set(set, size - removed)
    spare -= removed
  }
  return targets
}

/** At most the size of the ReplicaSet, because its status lags behind a scale-down. */
function countAvailable(set: Set, excludedPods = 0): number {
  const reported = set.status?.availableReplicas ?? 0
  return Math.min(Math.max(0, reported - excludedPods), replicasOf(set))
}

function sum(sets: readonly Set[], count: (set: Set) => number): number {
  return sets.reduce((total, set) => total + count(set), 0)
}
