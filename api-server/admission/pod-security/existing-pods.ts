/** Warnings about the pods that already exist when a namespace's enforced level changes. The pods keep running. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Pod } from '../../../crds/kubernetes/pod/index.ts'
import { objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { plural } from './check.ts'
import { evaluate } from './evaluate.ts'
import { type Standard, standardText } from './policy.ts'

const MAX_PODS = 3_000
/** Pods evaluated before yielding to the event loop. */
const BATCH = 100

export async function existingPodWarnings(
  registry: Registry,
  namespace: string,
  standard: Standard,
): Promise<string[]> {
  const entries = [...registry.feed.cache(Pod as Kind).entries.from('', `${namespace}/`)]
  const groups = new Map<string, { readonly first: string; others: number }>()
  for (const [at, entry] of entries.slice(0, MAX_PODS).entries()) {
    if (at % BATCH === BATCH - 1) await nextTurn()
    const reasons = evaluate(standard, objectOf(entry) as Pod)
      .map(({ reason }) => reason)
      .join(', ')
    const group = groups.get(reasons)
    if (group) group.others++
    else if (reasons !== '') groups.set(reasons, { first: entry.name, others: 0 })
  }
  const lines = [...groups].map(([reasons, { first, others }]) =>
    others === 0 ? `${first}: ${reasons}` : `${first} (and ${others} other ${plural(others, 'pod')}): ${reasons}`,
  )
  const partial = `new PodSecurity enforce level only checked against the first ${MAX_PODS} of ${entries.length} existing pods`
  const heading = `existing pods in namespace "${namespace}" violate the new PodSecurity enforce level "${standardText(standard)}"`
  return [...(entries.length > MAX_PODS ? [partial] : []), ...(lines.length > 0 ? [heading] : []), ...lines.toSorted()]
}
