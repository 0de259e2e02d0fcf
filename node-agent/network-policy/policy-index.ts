/** Finds the NetworkPolicies that select a pod without evaluating the others. */
import { selects } from '../../crds/kind/label-selector.ts'
import type { NetworkPolicy } from '../../crds/kubernetes/index.ts'
import { labelPairs } from '../../lib/client/label-index.ts'
import type { Labels } from './workloads.ts'

type Policies = readonly Readonly<NetworkPolicy>[]

export interface Labeled {
  readonly namespace?: string | undefined
  readonly labels?: Labels | undefined
}

/** The positions of policies, by their namespace and one label that they require, or by their namespace alone. */
type Index = ReadonlyMap<string, readonly number[]>

const indexes = new WeakMap<Policies, Index>()

/** Keeps the order of `policies`, which is indexed once per array. */
export function policiesSelecting(policies: Policies, { namespace, labels = {} }: Labeled): Policies {
  const index = indexes.get(policies) ?? buildIndex(policies)
  indexes.set(policies, index)
  return ['', ...labelPairs(labels)]
    .flatMap((pair) => index.get(`${namespace} ${pair}`) ?? [])
    .toSorted((one, other) => one - other)
    .flatMap((at) => policies[at] ?? [])
    .filter(({ spec }) => selects(spec?.podSelector ?? {}, labels))
}

function buildIndex(policies: Policies): Index {
  const index = new Map<string, number[]>()
  for (const [at, { metadata, spec }] of policies.entries()) {
    const terms = labelPairs(spec?.podSelector?.matchLabels).map((pair) => `${metadata.namespace} ${pair}`)
    const sizeOf = (term: string) => index.get(term)?.length ?? 0
    const [rarest = `${metadata.namespace} `] = terms.toSorted((one, other) => sizeOf(one) - sizeOf(other))
    const positions = index.get(rarest) ?? []
    positions.push(at)
    index.set(rarest, positions)
  }
  return index
}
