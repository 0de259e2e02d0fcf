/**
 * Caches the results of machine-only rules for all units with the same constraints. Only changed machines are
 * reevaluated.
 */
import { FILTERS, SCORES } from '../rules/index.ts'
import { resources } from '../rules/resources.ts'
import type { Cluster, Host, PlacementRequest, Score } from '../rules/rule.ts'
import type { Journal } from './journal.ts'

export interface Eligible {
  /** The machines that pass the machine-only filters, sorted by name. */
  hosts(): readonly Host[]
  has(host: Host): boolean
  /** Scores by rule name and host index. Rules that score every machine zero are omitted. */
  readonly scores: ReadonlyMap<string, Float64Array>
  /** The machines ordered by machine-only scores, then load. One heap is cached per set of resource requests. */
  byLoad(request: PlacementRequest): LoadHeap
  /** The values of a label on these machines. Returns the same array until a machine changes. */
  domains(topologyKey: string): readonly string[]
  /** Applies pending changes. Returns false if the entry must be rebuilt. */
  sync(): boolean
}

export interface Journals {
  /** Machines that were added, changed or removed. */
  readonly machines: Journal<Host>
  /** The entries of `machines`, plus machines that lost a unit. */
  readonly released: Journal<Host>
  /** The entries of `released`, plus machines that gained a unit. */
  readonly all: Journal<Host>
}

const MACHINE_FILTERS = FILTERS.filter(({ isMachineOnly }) => isMachineOnly)
const MACHINE_SCORES = SCORES.filter(({ isMachineOnly }) => isMachineOnly)
/** Limits on cached constraint sets and on their machines in total. The oldest entry is evicted first. */
const MAX_SIGNATURES = 1_000
const MAX_CACHED_HOSTS = 300_000
/** Limit on heaps per constraint set. */
const MAX_HEAPS = 8

export function createEligibility(cluster: Cluster, journals: Journals): (request: PlacementRequest) => Eligible {
  const known = new Map<string, Eligible>()
  const find = (request: PlacementRequest): Eligible => {
    const found = findEligible(request, cluster, journals)
    known.delete(request.signature)
    known.set(request.signature, found)
    const [oldest] = known.keys()
    const most = Math.min(MAX_SIGNATURES, Math.max(MAX_HEAPS, MAX_CACHED_HOSTS / (cluster.hosts.length + 1)))
    if (known.size > most && oldest !== undefined) known.delete(oldest)
    return found
  }
  return (request) => {
    const found = known.get(request.signature)
    return found?.sync() ? found : find(request)
  }
}

function findEligible(request: PlacementRequest, cluster: Cluster, journals: Journals): Eligible {
  const filters = MACHINE_FILTERS.flatMap((rule) => rule.filter?.(rule.constraintOf(request), request, cluster) ?? [])
  const takes = (host: Host): boolean =>
    cluster.hosts[host.index] === host && !filters.some(({ rejects }) => rejects(host))
  const members = new Set(cluster.hosts.filter(takes))
  const scoring = MACHINE_SCORES.flatMap((rule) => {
    const score = rule.score?.(rule.constraintOf(request), request, cluster)
    return score ? { name: rule.name, score } : []
  })
  const scores = scoresOf(cluster.hosts, scoring)
  const isScored = (host: Host): boolean => scoring.some(({ score }) => score(host) !== 0)
  const heaps = createHeaps({ cluster, members, rankOf: ranksOf([...members], scores), released: journals.released })
  const { machines } = journals
  let readTo = machines.head
  let hosts: readonly Host[] | undefined
  let domains = new Map<string, readonly string[]>()
  const listed = (): readonly Host[] => {
    hosts ??= cluster.hosts.filter((host) => members.has(host))
    return hosts
  }
  return {
    hosts: listed,
    scores,
    byLoad: heaps.of,
    has: (host) => members.has(host),
    domains: (topologyKey) => {
      const values = domains.get(topologyKey) ?? [
        ...new Set(listed().flatMap(({ labels }) => labels[topologyKey] ?? [])),
      ]
      domains.set(topologyKey, values)
      return values
    },
    sync: () => {
      if (readTo === machines.head) return true
      const changed = machines.since(readTo)
      if (!changed || scores.size > 0 || [...changed].some(isScored)) return false
      readTo = machines.head
      for (const host of changed)
        if (takes(host)) members.add(host)
        else members.delete(host)
      hosts = undefined
      domains = new Map()
      return true
    },
  }
}

interface Scoring {
  readonly name: string
  readonly score: Score
}

function scoresOf(hosts: readonly Host[], scoring: readonly Scoring[]): Eligible['scores'] {
  const scores = new Map<string, Float64Array>()
  for (const { name, score } of scoring)
    if (hosts.some((host) => score(host) !== 0)) scores.set(name, Float64Array.from(hosts, score))
  return scores
}

interface HeapsOptions {
  readonly cluster: Cluster
  readonly members: ReadonlySet<Host>
  readonly rankOf: (host: Host) => number
  readonly released: Journal<Host>
}

function createHeaps({ cluster, members, rankOf, released }: HeapsOptions) {
  const heaps = new Map<string, { readonly heap: LoadHeap; readTo: number }>()
  const make = (request: PlacementRequest, requests: string) => {
    const loadOf = resources.score?.(resources.constraintOf(request), request, cluster) ?? (() => 0)
    const created = { heap: createLoadHeap({ hosts: [...members], rankOf, loadOf }), readTo: released.head }
    const [oldest] = heaps.keys()
    if (heaps.size === MAX_HEAPS && oldest !== undefined) heaps.delete(oldest)
    heaps.set(requests, created)
    return created
  }
  return {
    of: (request: PlacementRequest): LoadHeap => {
      const requests = resources.constraintOf(request)?.join() ?? ''
      const known = heaps.get(requests)
      const changed = known && released.since(known.readTo)
      if (!known || !changed || changed.size > members.size / 2) return make(request, requests).heap
      for (const host of changed)
        if (members.has(host)) known.heap.update(host)
        else known.heap.remove(host)
      known.readTo = released.head
      return known.heap
    },
  }
}

/** Machines with equal scores get equal ranks. */
function ranksOf(hosts: readonly Host[], scores: Eligible['scores']): (host: Host) => number {
  if (scores.size === 0) return () => 0
  const rows = [...scores.values()]
  const compare = (a: Host, b: Host): number => {
    for (const row of rows) if (row[a.index] !== row[b.index]) return (row[a.index] ?? 0) - (row[b.index] ?? 0)
    return 0
  }
  const ranks = new Map<Host, number>()
  let [rank, previous]: [number, Host | undefined] = [0, undefined]
  for (const host of hosts.toSorted(compare)) {
    if (previous && compare(previous, host) !== 0) rank++
    ranks.set(host, rank)
    previous = host
  }
  return (host) => ranks.get(host) ?? 0
}

/**
 * A min-heap of machines by rank, load, unit count and name. Placements do not update it, so an entry's load is a lower
 * bound that is corrected when the entry reaches the top. Call `update` when a load decreases.
 */
interface LoadHeap {
  /** Returns the first accepted machine, if any. */
  best(accepts: (host: Host) => boolean, soft?: SoftScore): Host | undefined | typeof TOO_MANY
  /** Inserts or repositions the machine. */
  update(host: Host): void
  remove(host: Host): void
}

/** A score that takes precedence over load among machines of equal rank. */
export interface SoftScore {
  readonly score: Score
  /** Lower bound of the score. */
  readonly min: number
}

/** The search skipped so many machines that a linear scan is cheaper. */
export const TOO_MANY = Symbol('too many were refused')
const MAX_SKIPPED = 256

interface Entry {
  readonly host: Host
  readonly rank: number
  load: number
  count: number
  at: number
}

interface LoadHeapOptions {
  readonly hosts: readonly Host[]
  /** Must be constant for a host. */
  readonly rankOf: (host: Host) => number
  /** May change only together with the unit count, unless `update` is called. */
  readonly loadOf: (host: Host) => number
}

function createLoadHeap({ hosts, rankOf, loadOf }: LoadHeapOptions): LoadHeap {
  const entryOf = (host: Host): Entry => ({
    host,
    rank: rankOf(host),
    load: loadOf(host),
    count: host.requests.size,
    at: -1,
  })
  const entries = hosts.map(entryOf).sort((a, b) => (isBefore(a, b) ? -1 : 1))
  for (const [at, entry] of entries.entries()) entry.at = at
  const known = new Map(entries.map((entry) => [entry.host, entry]))
  /** Peeks at the top entry, refreshing stale entries first. */
  const first = (): Entry | undefined => {
    for (let top = entries[0]; top; top = entries[0]) {
      if (top.count === top.host.requests.size) return top
      top.count = top.host.requests.size
      top.load = loadOf(top.host)
      siftDown(entries, top, 0)
    }
    return undefined
  }
  const remove = (host: Host): void => {
    const entry = known.get(host)
    if (!entry) return
    known.delete(host)
    removeAt(entries, entry.at)
  }
  return {
    best: (accepts, soft) => {
      const out: Entry[] = []
      const found = search(entries, first, out, accepts, soft)
      for (const entry of out) siftUp(entries, entry, entries.length)
      return found
    },
    update: (host) => {
      remove(host)
      const entry = entryOf(host)
      known.set(host, entry)
      siftUp(entries, entry, entries.length)
    },
    remove,
  }
}

/** The caller must reinsert the entries that are moved to `out`. */
function search(
  entries: Entry[],
  first: () => Entry | undefined,
  out: Entry[],
  accepts: (host: Host) => boolean,
  soft: SoftScore | undefined,
): Host | undefined | typeof TOO_MANY {
  let found: Entry | undefined
  let least = Number.POSITIVE_INFINITY
  for (let top = first(); top; top = first()) {
    if (found && top.rank !== found.rank) break
    const score = soft?.score(top.host) ?? 0
    if (score < least && accepts(top.host)) {
      found = top
      least = score
      if (soft === undefined || score <= soft.min) break
    }
    if (out.length === MAX_SKIPPED) return TOO_MANY
    out.push(top)
    removeAt(entries, 0)
  }
  return found?.host
}

function isBefore(a: Entry, b: Entry): boolean {
  if (a.rank !== b.rank) return a.rank < b.rank
  if (a.load !== b.load) return a.load < b.load
  return a.count === b.count ? a.host.index < b.host.index : a.count < b.count
}

function siftDown(entries: Entry[], entry: Entry, from: number): void {
  let at = from
  for (;;) {
    const [left, right] = [entries[2 * at + 1], entries[2 * at + 2]]
    const isRight = left !== undefined && right !== undefined && isBefore(right, left)
    const child = isRight ? right : left
    if (child === undefined || !isBefore(child, entry)) break
    put(entries, child, at)
    at = 2 * at + (isRight ? 2 : 1)
  }
  put(entries, entry, at)
}

function siftUp(entries: Entry[], entry: Entry, from: number): void {
  let at = from
  while (at > 0) {
    const above = (at - 1) >> 1
    const parent = entries[above]
    if (parent === undefined || !isBefore(entry, parent)) break
    put(entries, parent, at)
    at = above
  }
  put(entries, entry, at)
}

function put(entries: Entry[], entry: Entry, at: number): void {
  entries[at] = entry
  entry.at = at
}

function removeAt(entries: Entry[], at: number): void {
  const last = entries.pop()
  if (!last || at === entries.length) return
  siftDown(entries, last, at)
  if (last.at === at) siftUp(entries, last, at)
}
