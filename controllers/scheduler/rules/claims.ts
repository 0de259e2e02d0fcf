import { assignVolumes } from '../../persistent-volumes/matching.ts'
import { matchesTerm } from './node-affinity.ts'
import type { ClaimConstraint, NodeAffinityConstraints } from './pod-constraints.ts'
import { createRule, type Filter, type Host, type Index, type PlacementRequest, type Rule } from './rule.ts'

type Refusal = ReturnType<Filter['explain']>

/**
 * A Pod runs where its volumes are. An unbound claim needs a matching volume that no other placed Pod is counting on, unless
 * one can be provisioned. A ReadWriteOncePod claim admits one Pod.
 */
export const claims: Rule<readonly ClaimConstraint[]> = createRule({
  name: 'claims',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.claims,
  index: createHolders,
  filter: (constraints, request, cluster) => {
    if (!constraints) return undefined
    const holders = cluster.index(createHolders)
    const refusalOn = (host: Host): Refusal | undefined => {
      for (const constraint of constraints) {
        const refusal = refusalOf(constraint, request, host, holders)
        if (refusal) return refusal
      }
      return lackOfVolumes(constraints, host, holders)
    }
    return {
      rejects: (host) => refusalOn(host) !== undefined,
      explain: (host) => refusalOn(host) ?? { reason: 'its claims have changed', fix: 'try again' },
    }
  },
  // An existing volume may hold data, so it is preferred to a new directory.
  score: (constraints) => {
    const optional = constraints?.filter(({ candidates, needsCandidate }) => candidates && !needsCandidate) ?? []
    if (optional.length === 0) return undefined
    return (host) => optional.filter((constraint) => usableOn(constraint, host).length === 0).length
  },
  cacheHints: {
    version: (constraints, _, cluster) => (constraints ? cluster.index(createHolders).version : 0),
  },
})

const allows = ({ anyOf }: Pick<NodeAffinityConstraints, 'anyOf'>, host: Host) =>
  anyOf?.some((term) => matchesTerm(term, host)) ?? true

function usableOn({ candidates = [] }: ClaimConstraint, host: Host): string[] {
  return candidates.filter((volume) => allows(volume, host)).map(({ name }) => name)
}

function refusalOf(
  constraint: ClaimConstraint,
  request: PlacementRequest,
  host: Host,
  holders: Holders,
): Refusal | undefined {
  const { name, problem, volume, isExclusive } = constraint
  const claim = `PersistentVolumeClaim ${name}`
  if (problem) return { reason: `${claim} ${problem}`, fix: 'inspect the claim: kubectl describe pvc' }
  const placed = holders.of(name)
  const other = isExclusive && [...placed.keys()].find((each) => each.name !== request.name)
  if (other)
    return {
      reason: `${claim} is ReadWriteOncePod and in use by ${other.name}`,
      fix: 'delete that pod, or use another claim',
    }
  if (volume ? allows(volume, host) : placed.size === 0 || [...placed.values()].includes(host)) return undefined
  const [namespace, claimName] = name.split('/')
  return {
    reason: `the volume of ${claim} is on another machine`,
    needsOtherMachine: true,
    fix: `if that machine is ready, run "flotilla volume move pvc/${name} --to ${host.name}"; otherwise, "flotilla why pvc/${claimName} -n ${namespace}" lists the choices`,
  }
}

function lackOfVolumes(constraints: readonly ClaimConstraint[], host: Host, holders: Holders): Refusal | undefined {
  const own = constraints.filter(({ needsCandidate }) => needsCandidate)
  if (own.length === 0) return undefined
  const usable = new Map(holders.unbound())
  for (const constraint of own) usable.set(constraint.name, usableOn(constraint, host))
  const assigned = assignVolumes(usable)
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

const NO_HOLDERS: ReadonlyMap<PlacementRequest, Host> = new Map()

function createHolders(): Holders {
  const holdersByClaim = new Map<string, Map<PlacementRequest, Host>>()
  const unbound = new Map<PlacementRequest, (readonly [string, readonly string[]])[]>()
  let version = 0
  return {
    get version() {
      return version
    },
    of: (claim) => holdersByClaim.get(claim) ?? NO_HOLDERS,
    unbound: () => [...unbound.values()].flat(),
    move: (request, host, by, isTrial) => {
      const constraints = claims.constraintOf(request)
      if (!constraints) return
      for (const { name } of constraints) {
        const here = holdersByClaim.get(name) ?? new Map<PlacementRequest, Host>()
        if (by > 0) here.set(request, host)
        else here.delete(request)
        if (here.size > 0) holdersByClaim.set(name, here)
        else holdersByClaim.delete(name)
      }
      const waiting = by > 0 ? constraints.filter(({ needsCandidate }) => needsCandidate) : []
      if (waiting.length > 0)
        unbound.set(
          request,
          waiting.map((constraint) => [constraint.name, usableOn(constraint, host)]),
        )
      else unbound.delete(request)
      if (!isTrial) version++
    },
  }
}
