/** Units that name each other in MachineOf are placed on one machine, all of them or none. */
import type { Unit } from '../../crds/unit/unit.ts'
import type { ClusterCache } from './cache/cluster.ts'
import { findReturnRejection, firstRejection, prepareFilters, scoresFor } from './choose.ts'
import { machineOf } from './rules/machine-of.ts'
import { getPlacementRequest } from './rules/placement-request.ts'
import type { Host, PlacementRequest, Rejection, Score } from './rules/rule.ts'
import { findStateHosts } from './rules/state.ts'

/** The previous machines of evicted units. A unit may return to a machine that would reject it as a new unit. */
export type PreviousHosts = ReadonlyMap<string, Host>

/** Places the group and returns its machine. It tries the machines with its state first, then its previous ones. */
export function placeTogether(
  group: readonly PlacementRequest[],
  from: PreviousHosts,
  cluster: ClusterCache,
): Host | undefined {
  const host = candidates(group, from, cluster).find((each) => !tryPlacement(group, each, from, cluster))
  if (host) placeAll(group, host, cluster)
  return host
}

/** Returns why the group does not fit the machine, if so. A rejection of `request` itself takes precedence. */
export function findGroupRejection(
  request: PlacementRequest,
  group: readonly PlacementRequest[],
  host: Host,
  from: PreviousHosts,
  cluster: ClusterCache,
): Rejection | undefined {
  const found = tryPlacement([request, ...group.filter((each) => each !== request)], host, from, cluster)
  if (!found || found.request === request) return found?.rejection
  return {
    ...found.rejection,
    reason: `${found.request.alias}, which must run on the same machine: ${found.rejection.reason}`,
  }
}

interface GroupRejection {
  readonly request: PlacementRequest
  readonly rejection: Rejection
}

function tryPlacement(
  group: readonly PlacementRequest[],
  host: Host,
  from: PreviousHosts,
  cluster: ClusterCache,
): GroupRejection | undefined {
  return cluster.trial(() => {
    placeAll(group, host, cluster)
    const found = refusalAmong(group, host, from, cluster)
    removeAll(group, cluster)
    return found
  })
}

function refusalAmong(
  group: readonly PlacementRequest[],
  host: Host,
  from: PreviousHosts,
  cluster: ClusterCache,
): GroupRejection | undefined {
  for (const request of group) {
    // Evaluate each unit as if it were placed last.
    cluster.remove(request)
    const stays = from.get(request.name) === host
    const found = stays
      ? findReturnRejection(request, cluster, host)
      : firstRejection(prepareFilters(request, cluster), host)
    cluster.place(request, host)
    if (found) return { request, rejection: found }
  }
  return undefined
}

function candidates(group: readonly PlacementRequest[], from: PreviousHosts, cluster: ClusterCache): Host[] {
  const previousHosts = new Set(group.flatMap(({ name }) => from.get(name) ?? []))
  const scores = group.map((request) => scoresFor(request, cluster))
  // The machine must be eligible for every unit that is not already on it.
  const mayTake = (host: Host) =>
    group.every((request) => from.get(request.name) === host || cluster.eligible(request).has(host))
  const rows = cluster.hosts
    .filter(mayTake)
    .map((host) => ({ host, row: sums(scores, host), isHome: previousHosts.has(host) ? 0 : 1 }))
  const ranked = rows
    .toSorted((a, b) => a.isHome - b.isHome || compare(a.row, b.row) || a.host.index - b.host.index)
    .map(({ host }) => host)
  return [...new Set([...findStateHosts(group, cluster).filter(mayTake), ...ranked])]
}

/** Sums the units' scores by position, aligned at the last score, which every unit has. */
function sums(scores: readonly (readonly Score[])[], host: Host): number[] {
  const length = Math.max(...scores.map((each) => each.length))
  return Array.from({ length }, (_, at) =>
    scores.reduce((sum, each) => sum + (each[each.length - length + at]?.(host) ?? 0), 0),
  )
}

function compare(a: readonly number[], b: readonly number[]): number {
  for (const [at, value] of a.entries()) {
    const difference = value - (b[at] ?? 0)
    if (difference !== 0) return difference
  }
  return 0
}

function placeAll(group: readonly PlacementRequest[], host: Host, cluster: ClusterCache): void {
  for (const request of group) cluster.place(request, host)
}

function removeAll(group: readonly PlacementRequest[], cluster: ClusterCache): void {
  for (const request of group) cluster.remove(request)
}

/**
 * Orders units so that MachineOf targets precede their followers, and groups cycles. Uses Tarjan's strongly connected
 * components algorithm, iteratively because chains may be long.
 */
interface Visit {
  readonly request: PlacementRequest
  readonly peers: readonly PlacementRequest[]
  readonly index: number
  low: number
  next: number
  open: boolean
}

/**
 * Preserves the order of `pending` where possible. `knownAs` may also return placed units; each group has a pending
 * one.
 */
export function groupByDependency(
  pending: readonly PlacementRequest[],
  knownAs: (name: string) => readonly PlacementRequest[],
): (readonly PlacementRequest[])[] {
  // Fast path: usually none of the units, possibly thousands, uses MachineOf.
  if (pending.every((request) => machineOf.constraintOf(request) === undefined))
    return pending.map((request) => [request])
  const visits = new Map<string, Visit>()
  const groups: PlacementRequest[][] = []
  const open: Visit[] = []
  const begin = (request: PlacementRequest): Visit => {
    const visit = {
      request,
      peers: (machineOf.constraintOf(request) ?? []).flatMap(knownAs),
      index: visits.size,
      low: visits.size,
      next: 0,
      open: true,
    }
    visits.set(request.name, visit)
    open.push(visit)
    return visit
  }
  for (const request of pending) {
    if (visits.has(request.name)) continue
    const trail = [begin(request)]
    for (let top = trail.at(-1); top; top = trail.at(-1)) {
      const peer = top.peers[top.next++]
      if (peer === undefined) close(trail, open, groups)
      else visitPeer(top, visits.get(peer.name), () => trail.push(begin(peer)))
    }
  }
  const isPending = new Set(pending)
  return groups.filter((group) => group.some((request) => isPending.has(request)))
}

function visitPeer(from: Visit, peer: Visit | undefined, begin: () => void): void {
  if (!peer) begin()
  else if (peer.open) from.low = Math.min(from.low, peer.index)
}

function close(trail: Visit[], open: Visit[], groups: PlacementRequest[][]): void {
  const visit = trail.pop()
  const parent = trail.at(-1)
  if (!visit) return
  if (parent) parent.low = Math.min(parent.low, visit.low)
  if (visit.low !== visit.index) return
  const group = open.splice(open.lastIndexOf(visit))
  for (const each of group) each.open = false
  groups.push(group.map(({ request }) => request).toSorted((a, b) => (a.name < b.name ? -1 : 1)))
}

/** Returns a lookup by object name or name on the machine. The index is built on first use. */
export function createRequestLookup(units: readonly Readonly<Unit>[]): (name: string) => readonly PlacementRequest[] {
  let known: ReadonlyMap<string, readonly PlacementRequest[]> | undefined
  return (name) => {
    known ??= byNames(units.map(getPlacementRequest))
    return known.get(name) ?? []
  }
}

function byNames(requests: readonly PlacementRequest[]): ReadonlyMap<string, readonly PlacementRequest[]> {
  const known = new Map<string, PlacementRequest[]>()
  for (const request of requests)
    for (const name of new Set([request.name, request.alias])) {
      const same = known.get(name)
      if (same) same.push(request)
      else known.set(name, [request])
    }
  return known
}
