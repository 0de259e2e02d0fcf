/** Predicts the result of an eviction. Nothing steers a replacement, so only the scheduler's choice matters. */
import type { ClusterCache } from '../scheduler/cache/cluster.ts'
import { findEvictionReason } from '../scheduler/choose.ts'
import { createRequestLookup, groupByDependency } from '../scheduler/co-scheduling.ts'
import { placeGroup } from '../scheduler/plan.ts'
import { getPlacementRequest } from '../scheduler/rules/placement-request.ts'
import type { Host } from '../scheduler/rules/rule.ts'
import type { Workload } from '../simulated-fleet.ts'
import { type Cost, costOn, loadOn, type Placement, subtractCosts } from './cost.ts'

/** One pod, or the units that MachineOf ties together. Never empty. */
export type Group = readonly Workload[]

export interface Move {
  readonly group: Group
  readonly from: string
  readonly to: string
  /** The cost on `from` minus the cost on `to`. */
  readonly gain: Cost
}

/** What a move improves, as reported to the user. */
export type MoveReason = 'spread' | 'load'

export function moveReason({ gain }: Move): MoveReason {
  return gain.violations !== 0 || gain.preference !== 0 ? 'spread' : 'load'
}

/**
 * Evicts the group from `source` in the scheduler's cache, schedules it, and puts it back. Returns undefined if it
 * would stay pending, be split, or cause another eviction. A group that would return to `source` has no gain.
 */
export function simulateMove(cluster: ClusterCache, group: Group, source: Host): Move | undefined {
  const requests = group.map(({ unit }) => getPlacementRequest(unit))
  const placement = { cluster, requests }
  const loadWithGroup = loadOn(source, placement)

  cluster.rechecks.clear()
  removeGroup(placement)
  const target = scheduleTogether(group, placement)
  const causesEviction = hasPendingEviction(cluster, source)
  removeGroup(placement)

  try {
    if (target === undefined || causesEviction) return undefined
    const size = loadWithGroup - loadOn(source, placement)
    const gain = subtractCosts(costOn(source, placement, size), costOn(target, placement, size))
    return { group, from: source.name, to: target.name, gain }
  } finally {
    for (const request of requests) cluster.place(request, source)
  }
}

function removeGroup({ cluster, requests }: Placement): void {
  for (const request of requests) cluster.remove(request)
}

/** Places the group as the scheduler would. Returns its machine if all members get the same one. */
function scheduleTogether(group: Group, { cluster, requests }: Placement): Host | undefined {
  const lookup = createRequestLookup(group.map(({ unit }) => unit))
  const hosts = groupByDependency(requests, lookup).map((members) => placeGroup(members, new Map(), cluster))
  const staysTogether = hosts.every((host) => host === hosts[0])
  return staysTogether ? hosts[0] : undefined
}

/** Whether the scheduler would evict one of the workloads that the simulated changes have affected. */
function hasPendingEviction(cluster: ClusterCache, source: Host): boolean {
  const affected = [...cluster.rechecks].flatMap((name) => cluster.getRequest(name) ?? [])
  return affected.some((request) => findEvictionReason(request, cluster, cluster.hostOf(request) ?? source))
}
