import { findUnmetRequirement, selects } from '../../../crds/kind/label-selector.ts'
import { explainMissingLabel } from './machine-selector.ts'
import type { MachineTerm, NodeAffinityConstraints } from './pod-constraints.ts'
import { createRule, type Filter, type Host } from './rule.ts'

/** nodeSelector and nodeAffinity of a Pod. */
export const nodeAffinity = createRule<NodeAffinityConstraints>({
  name: 'nodeAffinity',
  isMachineOnly: true,
  requiredDuringExecution: false,
  constraint: ({ placement }) => placement.pod?.machines,
  filter: (constraints) => {
    const { labels, anyOf } = constraints ?? {}
    if (!labels && !anyOf) return undefined
    const selector = { matchLabels: labels }
    return {
      rejects: (host) =>
        !selects(selector, host.labels) || (anyOf !== undefined && !anyOf.some((term) => matchesTerm(term, host))),
      explain: (host) =>
        selects(selector, host.labels)
          ? explainTerms(anyOf ?? [], host)
          : explainMissingLabel(selector, host, 'nodeSelector'),
    }
  },
  score: (constraints) => {
    const { preferred } = constraints ?? {}
    return (
      preferred &&
      ((host) => preferred.reduce((score, { weight, term }) => score - (matchesTerm(term, host) ? weight : 0), 0))
    )
  },
})

export function matchesTerm({ labels, fields }: MachineTerm, host: Host): boolean {
  if (!labels?.length && !fields?.length) return false
  return selects({ matchExpressions: labels }, host.labels) && selects({ matchExpressions: fields }, fieldsOf(host))
}

function fieldsOf({ name }: Host): Readonly<Record<string, string>> {
  return { 'metadata.name': name }
}

function explainTerms(terms: readonly MachineTerm[], host: Host): ReturnType<Filter['explain']> {
  const [term, ...others] = terms
  if (term === undefined || others.length > 0)
    return { reason: `meets none of the ${terms.length} terms of its nodeAffinity`, fix: 'change its nodeAffinity' }
  const field = findUnmetRequirement({ matchExpressions: term.fields }, fieldsOf(host))
  if (field !== undefined)
    return { reason: `its nodeAffinity requires ${field}`, fix: 'change its nodeAffinity', needsOtherMachine: true }
  return explainMissingLabel({ matchExpressions: term.labels }, host, 'nodeAffinity')
}
