import { matchesPodSelector, PodGroups, placedPods, requiredLabel } from './placed-pods.ts'
import type { InterPodConstraints, InterPodTerm } from './pod-constraints.ts'
import { type Cluster, createRule, type Host, type Index, type IndexContext, type PlacementRequest } from './rule.ts'

/**
 * podAffinity and podAntiAffinity. Required anti-affinity is symmetric: a placed pod's terms also apply to incoming
 * pods.
 */
export const podAffinity = createRule<InterPodConstraints>({
  name: 'podAffinity',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.interPod,
  index: createAvoiders,
  filter: (constraints, request, cluster) => {
    const closed = avoidersOf(request, cluster)
    const { affinity = [], antiAffinity = [] } = constraints ?? {}
    if (affinity.length + antiAffinity.length + closed.length === 0) return undefined
    const pods = cluster.index(placedPods)
    const constraint = affinity.map((term) => ({ term, counts: pods.count(term, term.topologyKey) }))
    const unwanted = antiAffinity.map((term) => ({ term, counts: pods.count(term, term.topologyKey) }))
    const whyNot = ({ labels }: Host): string | undefined => {
      const at = ({ topologyKey }: { readonly topologyKey: string }) => labels[topologyKey]
      const far = constraint.find(({ term, counts }) => {
        const value = at(term)
        // The first pod of a group with affinity to itself may go anywhere.
        return value === undefined || !(counts.has(value) || (counts.size === 0 && term.matchesSelf))
      })
      if (far) return `does not satisfy its podAffinity for topology key ${far.term.topologyKey}`
      const close = unwanted.find(({ term, counts }) => counts.has(at(term) ?? ''))
      if (close) return `violates its podAntiAffinity for topology key ${close.term.topologyKey}`
      const other = closed.find((each) => at(each) === each.value)
      return other && `another pod has a podAntiAffinity against it for topology key ${other.topologyKey}`
    }
    return {
      rejects: (host) => whyNot(host) !== undefined,
      explain: (host) => ({ reason: whyNot(host) ?? '', fix: 'change the podAffinity or podAntiAffinity' }),
    }
  },
  score: (constraints, _, cluster) => {
    const { preferred } = constraints ?? {}
    if (!preferred) return undefined
    const pods = cluster.index(placedPods)
    const terms = preferred.map(({ weight, term }) => ({ weight, term, counts: pods.count(term, term.topologyKey) }))
    return ({ labels }) =>
      terms.reduce(
        (sum, { weight, term, counts }) => sum - (counts.get(labels[term.topologyKey] ?? '') ?? 0) * weight,
        0,
      )
  },
  cacheHints: {
    isReferenced: (request, cluster) => avoidersOf(request, cluster).length > 0,
    version: (constraints, _, cluster) =>
      constraints ? cluster.index(placedPods).version + cluster.machineChanges : 0,
  },
})

/** Placed pods with required anti-affinity. */
interface Avoiders extends Index {
  /** By the value of a label that a term requires, or '' if it requires none. */
  readonly groups: PodGroups
}

function createAvoiders(units: IndexContext): Avoiders {
  units.index(placedPods)
  const groups = new PodGroups()
  return {
    groups,
    move: (request, host, by) => {
      for (const term of apartOf(request)) groups.move(requiredLabel(term.selector)?.[1] ?? '', request, host, by)
    },
  }
}

interface Avoider {
  readonly topologyKey: string
  readonly value: string
}

function avoidersOf(request: PlacementRequest, cluster: Cluster): readonly Avoider[] {
  const found: Avoider[] = []
  const { groups } = cluster.index(createAvoiders)
  if (groups.size === 0) return found
  for (const [other, { labels }] of ['', ...Object.values(request.labels)].flatMap((it) => [...(groups.get(it) ?? [])]))
    for (const { topologyKey, ...meant } of other === request ? [] : apartOf(other)) {
      const value = labels[topologyKey]
      if (value !== undefined && matchesPodSelector(meant, request)) found.push({ topologyKey, value })
    }
  return found
}

function apartOf(request: PlacementRequest): readonly InterPodTerm[] {
  return podAffinity.constraintOf(request)?.antiAffinity ?? []
}
