/** Indexes placed pods for the inter-pod affinity and topology spread rules. */
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import type { PodSelector } from './pod-constraints.ts'
import type { Host, Index, IndexContext, PlacementRequest } from './rule.ts'

export interface PlacedPods extends Index {
  /** Counts the matching pods per value of the topology label. */
  count(podSelector: PodSelector, topologyKey: string): ReadonlyMap<string, number>
  /** Increases when a pod is placed or removed. */
  readonly version: number
}

const PREFIX = 'pod/'

/** Placed pods and their machines, grouped by a string. */
export class PodGroups extends Map<string, Map<PlacementRequest, Host>> {
  move(key: string, request: PlacementRequest, host: Host, by: 1 | -1): void {
    const group = this.get(key) ?? new Map<PlacementRequest, Host>()
    if (by > 0) this.set(key, group.set(request, host))
    else if (group.delete(request) && group.size === 0) this.delete(key)
  }
}

/** A label that every matching pod has, if the selector names one. */
export function requiredLabel(selector: Selector | undefined): readonly [key: string, value: string] | undefined {
  const term = selector?.matchExpressions?.find(({ operator, values }) => operator === 'In' && values?.length === 1)
  return Object.entries(selector?.matchLabels ?? {})[0] ?? (term && [term.key, term.values?.[0] ?? ''])
}

export function placedPods(_: IndexContext): PlacedPods {
  const pods = new Map<PlacementRequest, Host>()
  /** For each label key that a selector has required, the pods by its value. */
  const byLabel = new Map<string, PodGroups>()
  const withLabel = (key: string, value: string) => {
    const groups = byLabel.get(key) ?? new PodGroups()
    if (!byLabel.has(key)) for (const [request, host] of pods) groups.move(request.labels[key] ?? '', request, host, 1)
    byLabel.set(key, groups)
    return groups.get(value) ?? []
  }
  let version = 0
  return {
    get version() {
      return version
    },
    move: (request, host, by, isTrial) => {
      if (!request.name.startsWith(PREFIX)) return
      if (by > 0) pods.set(request, host)
      else pods.delete(request)
      for (const [key, groups] of byLabel) groups.move(request.labels[key] ?? '', request, host, by)
      if (!isTrial) version++
    },
    count: (podSelector, topologyKey) => {
      const counts = new Map<string, number>()
      const label = requiredLabel(podSelector.selector)
      for (const [request, { labels }] of label ? withLabel(...label) : pods) {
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
