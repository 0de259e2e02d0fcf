import { assignVolumes } from '../../persistent-volumes/matching.ts'
import { matchesTerm } from './node-affinity.ts'
import type { ClaimConstraint, NodeAffinityConstraints } from './pod-constraints.ts'
import { createRule, type Filter, type Host, type Index, type PlacementRequest, type Rule } from './rule.ts'

type Refusal = ReturnType<Filter['tell']>

/**
 * A Pod runs where its volumes are. An unbound claim needs a matching volume that no other placed Pod is counting on, unless
 * one can be provisioned. A ReadWriteOncePod claim admits one Pod.
 */
export const claims: Rule<readonly ClaimConstraint[]> = createRule({
  name: 'claims',
  fixed: false,
  keeps: false,
  wanted: ({ placement }) => placement.pod?.claims,
  index: createHolders,
  version: (wishes, _, cluster) => (wishes ? cluster.index(createHolders).version : 0),
  filter: (wishes, ask, cluster) => {
    if (!wishes) return undefined
    const holders = cluster.index(createHolders)
    const refusalOn = (host: Host): Refusal | undefined => {
      for (const wish of wishes) {
        const refusal = refusalOf(wish, ask, host, holders)
        if (refusal) return refusal
      }
      return lackOfVolumes(wishes, host, holders)
    }
    return {
      refuses: (host) => refusalOn(host) !== undefined,
      tell: (host) => refusalOn(host) ?? { reason: 'its claims have changed', fix: 'try again' },
    }
  },
  // An existing volume may hold data, so it is preferred to a new directory.
  score: (wishes) => {
    const optional = wishes?.filter(({ candidates, needsCandidate }) => candidates && !needsCandidate) ?? []
    if (optional.length === 0) return undefined
    return (host) => optional.filter((wish) => usableOn(wish, host).length === 0).length
  },
})

const allows = ({ anyOf }: Pick<NodeAffinityConstraints, 'anyOf'>, host: Host) =>
  anyOf?.some((term) => matchesTerm(term, host)) ?? true

function usableOn({ candidates = [] }: ClaimConstraint, host: Host): string[] {
  return candidates.filter((volume) => allows(volume, host)).map(({ name }) => name)
}

function refusalOf(wish: ClaimConstraint, ask: PlacementRequest, host: Host, holders: Holders): Refusal | undefined {
  const { name, trouble, volume, isExclusive } = wish
  const claim = `PersistentVolumeClaim ${name}`
  if (trouble) return { reason: `${claim} ${trouble}`, fix: 'inspect the claim: kubectl describe pvc' }
  const placed = holders.of(name)
  const other = isExclusive && [...placed.keys()].find((each) => each.name !== ask.name)
  if (other)
    return {
      reason: `${claim} is ReadWriteOncePod and in use by ${other.name}`,
      fix: 'delete that pod, or use another claim',
    }
  if (volume ? allows(volume, host) : placed.size === 0 || [...placed.values()].includes(host)) return undefined
  return {
    reason: `the volume of ${claim} is on another machine`,
    isOther: true,
    fix: 'bring that machine back, or delete the claim with its data',
  }
}

function lackOfVolumes(wishes: readonly ClaimConstraint[], host: Host, holders: Holders): Refusal | undefined {
  const own = wishes.filter(({ needsCandidate }) => needsCandidate)
  if (own.length === 0) return undefined
  const wanted = new Map(holders.unbound())
  for (const wish of own) wanted.set(wish.name, usableOn(wish, host))
  const assigned = assignVolumes(wanted)
  const unserved = own.find(({ name }) => !assigned.has(name))
  return (
    unserved && {
      reason: `has no available volume for PersistentVolumeClaim ${unserved.name}`,
      fix: 'create a matching PersistentVolume on it',
    }
  )
}

interface Holders extends Index {
  /** The placed Pods that use this claim. */
  of(claim: string): ReadonlyMap<PlacementRequest, Host>
  /** The claims of placed Pods that still need an existing volume, with the volumes that their machines offer. */
  unbound(): Iterable<readonly [string, readonly string[]]>
  /** Increases when a Pod with a claim is placed or removed. */
  readonly version: number
}

const NOBODY: ReadonlyMap<PlacementRequest, Host> = new Map()

function createHolders(): Holders {
  const asks = new Map<string, Map<PlacementRequest, Host>>()
  const unbound = new Map<PlacementRequest, (readonly [string, readonly string[]])[]>()
  let version = 0
  return {
    get version() {
      return version
    },
    of: (claim) => asks.get(claim) ?? NOBODY,
    unbound: () => [...unbound.values()].flat(),
    move: (ask, host, by, isTrial) => {
      const wishes = claims.of(ask)
      if (!wishes) return
      for (const { name } of wishes) {
        const here = asks.get(name) ?? new Map<PlacementRequest, Host>()
        if (by > 0) here.set(ask, host)
        else here.delete(ask)
        if (here.size > 0) asks.set(name, here)
        else asks.delete(name)
      }
      const waiting = by > 0 ? wishes.filter(({ needsCandidate }) => needsCandidate) : []
      if (waiting.length > 0)
        unbound.set(
          ask,
          waiting.map((wish) => [wish.name, usableOn(wish, host)]),
        )
      else unbound.delete(ask)
      if (!isTrial) version++
    },
  }
}
