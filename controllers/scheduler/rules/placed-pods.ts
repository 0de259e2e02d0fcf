/** Indexes placed pods for the inter-pod affinity and topology spread rules. */
import { selects } from '../../../crds/kind/label-selector.ts'
import type { PodSelector } from './pod-constraints.ts'
import type { Host, Index, IndexContext, PlacementRequest } from './rule.ts'

export interface PlacedPods extends Index {
  /** Counts the matching pods per value of the topology label. */
  count(podSelector: PodSelector, topologyKey: string): ReadonlyMap<string, number>
  /** Increases when a pod is placed or removed. */
  readonly version: number
}

const PREFIX = 'pod/'

export function placedPods(_: IndexContext): PlacedPods {
  const pods = new Map<PlacementRequest, Host>()
  let version = 0
  return {
    get version() {
      return version
    },
    move: (request, host, by, isTrial) => {
      if (!request.name.startsWith(PREFIX)) return
      if (by > 0) pods.set(request, host)
      else pods.delete(request)
      if (!isTrial) version++
    },
    count: (podSelector, topologyKey) => {
      const counts = new Map<string, number>()
      for (const [request, { labels }] of pods) {
        const value = labels[topologyKey]
        if (value !== undefined && matchesPodSelector(podSelector, request))
          counts.set(value, (counts.get(value) ?? 0) + 1)
      }
      return counts
    },
  }
}

export function matchesPodSelector(
  { selector, namespaces, namespaceSelector }: PodSelector,
  { name, labels }: Pick<PlacementRequest, 'name' | 'labels'>,
): boolean {
  if (selector === undefined || !name.startsWith(PREFIX) || !selects(selector, labels)) return false
  const namespace = name.slice(PREFIX.length, name.lastIndexOf('/'))
  if (namespaces.includes(namespace)) return true
  return namespaceSelector !== undefined && selects(namespaceSelector, { 'kubernetes.io/metadata.name': namespace })
}
