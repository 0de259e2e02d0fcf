/**
 * Caches why each machine rejects an unschedulable unit. Units with the same constraints share an entry and only
 * changed machines are reevaluated, so a pending unit costs almost nothing until a relevant change occurs.
 */
import type { NewCondition } from '../../../lib/controller/conditions.ts'
import { buildUnschedulableCondition, type ReasonCount } from '../conditions.ts'
import { FILTERS } from '../rules/index.ts'
import type { Host, PlacementRequest } from '../rules/rule.ts'
import type { ClusterCache } from './cluster.ts'

/** Returns why the machine rejects the unit, or undefined if it fits. */
export type RejectionCheck = (host: Host) => string | undefined

export interface PendingRequest {
  /** The pending unit and the units that must be placed with it. */
  readonly group: readonly PlacementRequest[]
  readonly ask: PlacementRequest
  readonly judge: () => RejectionCheck
}

export interface RejectionCache {
  /** Returns the cached condition, or undefined if a machine may fit now or the entry is stale. */
  known(refused: PendingRequest): NewCondition | undefined
  /** Evaluates all machines for a unit that fits none. */
  learn(refused: PendingRequest): NewCondition
  /** Drops the entries that were not used since the last call. */
  tidy(): void
}

const OWNING = FILTERS.filter(({ isOwn }) => isOwn)
const VERSIONED = FILTERS.filter(({ version }) => version)
/** Limit on cached reasons across all entries, at 8 bytes each. */
const MAX_CACHED_REASONS = 5_000_000

export function createRejectionCache(cluster: ClusterCache): RejectionCache {
  let kept = new Map<string | PlacementRequest, RejectionEntry>()
  let usedEntries = new Map<string | PlacementRequest, RejectionEntry>()
  const find = (key: string | PlacementRequest): RejectionEntry | undefined => {
    const now = usedEntries.get(key)
    if (now) return now
    const answers = kept.get(key)
    if (answers) usedEntries.set(key, answers)
    return answers
  }
  return {
    known: (refused) => {
      const key = keyOf(refused, cluster)
      const answers = find(key)
      if (!answers) return undefined
      const condition = answers.renew(refused)
      if (condition) return condition
      usedEntries.delete(key)
      kept.delete(key)
      return undefined
    },
    learn: (refused) => {
      const answers = createRejectionEntry(cluster)
      if (usedEntries.size * cluster.hosts.length < MAX_CACHED_REASONS)
        usedEntries.set(keyOf(refused, cluster), answers)
      return answers.ask(refused)
    },
    tidy: () => {
      kept = usedEntries
      usedEntries = new Map()
    },
  }
}

/** Returns the same key for units that every machine rejects with the same message. */
function keyOf({ ask: request, group }: PendingRequest, cluster: ClusterCache): string | PlacementRequest {
  if (isOwn({ ask: request, group }, cluster)) return request
  const known = keys.get(request.wants)
  if (known !== undefined) return known
  const key = JSON.stringify(FILTERS.map((rule) => rule.of(request)))
  keys.set(request.wants, key)
  return key
}

const keys = new WeakMap<PlacementRequest['wants'], string>()

/** Whether the reasons depend on the unit's identity: it is part of a group, or another unit refers to it by name. */
function isOwn({ ask: request, group }: Pick<PendingRequest, 'ask' | 'group'>, cluster: ClusterCache): boolean {
  return group.length > 1 || OWNING.some((rule) => rule.isOwn?.(request, cluster))
}

interface RejectionEntry {
  ask(refused: PendingRequest): NewCondition
  /** Reevaluates the changed machines. Returns undefined if one fits or a full evaluation is needed. */
  renew(refused: PendingRequest): NewCondition | undefined
}

function createRejectionEntry(cluster: ClusterCache): RejectionEntry {
  const { touched } = cluster.journals
  const tally = createTally()
  let [readTo, stamp] = [0, 0]
  let condition: NewCondition | undefined
  const buildCondition = (): NewCondition => {
    condition ??= buildUnschedulableCondition(cluster.hosts.length, tally.told(), () =>
      cluster.hosts.map((host) => ({ host: host.name, reason: tally.of(host) })),
    )
    return condition
  }
  /** Returns false as soon as a machine fits. */
  const judgeAll = (hosts: Iterable<Host>, refused: PendingRequest): boolean => {
    const judge = refused.judge()
    for (const host of hosts) {
      const isGone = cluster.hosts[host.index] !== host
      const text = isGone ? undefined : judge(host)
      if (text === undefined && !isGone) return false
      // The condition keeps its identity while the reasons are unchanged, so that callers can skip comparing it.
      if (tally.set(host, text)) condition = undefined
    }
    return true
  }
  return {
    ask: (refused) => {
      readTo = touched.head
      stamp = sumVersions(refused, cluster)
      judgeAll(cluster.hosts, refused)
      return buildCondition()
    },
    renew: (refused) => {
      const changed = touched.since(readTo)
      if (!changed || stamp !== sumVersions(refused, cluster)) return undefined
      readTo = touched.head
      return changed.size === 0 || judgeAll(changed, refused) ? buildCondition() : undefined
    },
  }
}

interface Counted extends ReasonCount {
  count: number
}

/** Stores each machine's reason, with identical texts shared and counted. */
function createTally() {
  const reasonCounts = new Map<string, Counted>()
  const bySlot: (Counted | undefined)[] = []
  return {
    told: (): Iterable<ReasonCount> => reasonCounts.values(),
    of: ({ slot }: Host): string => bySlot[slot]?.text ?? '',
    /** Returns false if the reason is unchanged. */
    set: ({ slot }: Host, text: string | undefined): boolean => {
      const before = bySlot[slot]
      if (before?.text === text) return false
      if (before && --before.count === 0) reasonCounts.delete(before.text)
      bySlot[slot] = undefined
      if (text === undefined) return true
      const same = reasonCounts.get(text) ?? { text, count: 0 }
      same.count++
      reasonCounts.set(text, same)
      bySlot[slot] = same
      return true
    },
  }
}

/** Versions only increase, so the sum is unchanged only if all of them are. */
function sumVersions(refused: PendingRequest, cluster: ClusterCache): number {
  let stamp = isOwn(refused, cluster) ? cluster.unitChanges : 0
  for (const request of refused.group)
    for (const rule of VERSIONED) stamp += rule.version?.(rule.of(request), request, cluster) ?? 0
  return stamp
}
