import { quantityNumber } from '../../kind/quantity.ts'
import type { Pod } from './index.ts'

/** A pod's effective requests: the larger of its containers' sum and any init container, plus overhead and one pod slot. */
export function requestsOf({ containers, initContainers = [], overhead = {} }: Pod['spec']): Record<string, string> {
  const names = new Set([
    ...[...containers, ...initContainers].flatMap(({ resources }) => Object.keys(resources?.requests ?? {})),
    ...Object.keys(overhead),
  ])
  const amount = (container: (typeof containers)[number], name: string) =>
    quantityNumber(container.resources?.requests?.[name] ?? 0)
  const requests = [...names].map((name) => {
    const total = containers.reduce((sum, container) => sum + amount(container, name), 0)
    const largest = Math.max(0, ...initContainers.map((container) => amount(container, name)))
    return [name, String(Math.max(total, largest) + quantityNumber(overhead[name] ?? 0))]
  })
  return { ...Object.fromEntries(requests), pods: '1' }
}
