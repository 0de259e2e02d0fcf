/**
 * RBAC object types, role aggregation, and the rule comparison that the escalation check uses. An omitted list is
 * empty.
 */

import type { Metadata } from '../../../crds/kind/kind.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { trimEnd } from '../../encoding/trim.ts'

export interface PolicyRule {
  readonly verbs: readonly string[]
  readonly apiGroups?: readonly string[] | undefined
  /** `pods`, `pods/log`, `*` (with every subresource), `*`+`/scale`. */
  readonly resources?: readonly string[] | undefined
  /** An empty list matches all objects. */
  readonly resourceNames?: readonly string[] | undefined
  readonly nonResourceURLs?: readonly string[] | undefined
}

/** A Role or a ClusterRole. */
export interface RoleObject {
  readonly metadata: Metadata
  readonly rules?: readonly PolicyRule[] | undefined
  readonly aggregationRule?: { readonly clusterRoleSelectors?: readonly Selector[] | undefined } | undefined
}

export interface Subject {
  readonly kind: string
  readonly name: string
  readonly namespace?: string | undefined
  readonly apiGroup?: string | undefined
}

export interface RoleRef {
  readonly kind: string
  readonly name: string
  readonly apiGroup?: string | undefined
}

/** A RoleBinding or a ClusterRoleBinding. */
export interface BindingObject {
  readonly metadata: Metadata
  readonly roleRef: RoleRef
  readonly subjects?: readonly Subject[] | undefined
}

export const RBAC_GROUP = 'rbac.authorization.k8s.io'

export function serviceAccountUser(namespace: string, name: string): string {
  return `system:serviceaccount:${namespace}:${name}`
}

/** Returns undefined if the user is not a ServiceAccount. */
export function serviceAccountOf(user: string): { readonly namespace: string; readonly name: string } | undefined {
  const [system, type, namespace, name, ...rest] = user.split(':')
  if (system !== 'system' || type !== 'serviceaccount' || !namespace || !name || rest.length > 0) return undefined
  return { namespace, name }
}

export function serviceAccountGroups(namespace: string): string[] {
  return ['system:serviceaccounts', `system:serviceaccounts:${namespace}`]
}

export function isAggregated({ aggregationRule }: RoleObject): boolean {
  return (aggregationRule?.clusterRoleSelectors?.length ?? 0) > 0
}

/** The distinct rules of the roles that `role` selects, ordered by selector and then by role name. */
export function aggregatedRules(role: RoleObject, all: Iterable<RoleObject>): PolicyRule[] {
  const others = [...all].filter(({ metadata }) => metadata.name !== role.metadata.name)
  others.sort((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1))
  const rules = new Map<string, PolicyRule>()
  for (const selector of role.aggregationRule?.clusterRoleSelectors ?? [])
    for (const { rules: found = [] } of others.filter(({ metadata }) => selects(selector, metadata.labels)))
      for (const rule of found) {
        const { verbs, apiGroups, resources, resourceNames, nonResourceURLs } = rule
        const key = JSON.stringify([verbs, apiGroups, resources, resourceNames, nonResourceURLs])
        if (!rules.has(key)) rules.set(key, rule)
      }
  return [...rules.values()]
}

/** The parts of `wanted` that `held` does not grant, merged where they differ only in verbs. */
export function missingRules(held: readonly PolicyRule[], wanted: readonly PolicyRule[]): PolicyRule[] {
  return compactRules(wanted.flatMap(splitRule).filter((piece) => !held.some((rule) => covers(rule, piece))))
}

/** Splits a rule into rules with one verb and either one group, one resource and at most one name, or one path. */
export function splitRule(rule: PolicyRule): PolicyRule[] {
  const { verbs, apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule
  const names = resourceNames.length > 0 ? resourceNames.map((name) => ({ resourceNames: [name] })) : [{}]
  const aboutResources = apiGroups.flatMap((group) =>
    resources.flatMap((resource) =>
      verbs.flatMap((verb) =>
        names.map((name): PolicyRule => ({ verbs: [verb], apiGroups: [group], resources: [resource], ...name })),
      ),
    ),
  )
  const aboutPaths = nonResourceURLs.flatMap((url) =>
    verbs.map((verb): PolicyRule => ({ verbs: [verb], nonResourceURLs: [url] })),
  )
  return [...aboutResources, ...aboutPaths]
}

/** Whether `rule` grants everything that `piece` grants. */
export function covers(rule: PolicyRule, piece: PolicyRule): boolean {
  const names = piece.resourceNames ?? []
  const held = rule.resourceNames ?? []
  return (
    hasAll(rule.verbs, piece.verbs) &&
    hasAll(rule.apiGroups, piece.apiGroups) &&
    (piece.resources ?? []).every((resource) => coversResource(rule.resources ?? [], resource)) &&
    (piece.nonResourceURLs ?? []).every((path) => (rule.nonResourceURLs ?? []).some((url) => coversPath(url, path))) &&
    (held.length === 0 || (names.length > 0 && names.every((name) => held.includes(name))))
  )
}

function hasAll(held: readonly string[] = [], wanted: readonly string[] = []): boolean {
  return held.includes('*') || wanted.every((one) => held.includes(one))
}

function coversResource(held: readonly string[], resource: string): boolean {
  if (held.includes('*') || held.includes(resource)) return true
  const slash = resource.indexOf('/')
  return slash >= 0 && held.includes(`*${resource.slice(slash)}`)
}

function coversPath(held: string, path: string): boolean {
  return held === path || (held.endsWith('*') && path.startsWith(trimEnd(held, '*')))
}

/** Merges the verbs of otherwise identical rules that have one group and one resource. */
export function compactRules(rules: readonly PolicyRule[]): PolicyRule[] {
  const kept: PolicyRule[] = []
  const simple = new Map<string, { rule: PolicyRule; verbs: Set<string> }>()
  for (const rule of rules) {
    const key = simpleKey(rule)
    if (key === undefined) kept.push(rule)
    else {
      const verbs = simple.get(key)?.verbs ?? new Set<string>()
      for (const verb of rule.verbs) verbs.add(verb)
      simple.set(key, { rule, verbs })
    }
  }
  return [...kept, ...[...simple.values()].map(({ rule, verbs }) => ({ ...rule, verbs: [...verbs] }))]
}

function simpleKey({ apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] }: PolicyRule) {
  const single = apiGroups.length === 1 && resources.length === 1 && resourceNames.length <= 1
  return single && nonResourceURLs.length === 0 ? JSON.stringify([apiGroups, resources, resourceNames]) : undefined
}

/** Formats a rule for an error message: `{APIGroups:[""], Resources:["secrets"], Verbs:["get"]}`. */
export function ruleText(rule: PolicyRule): string {
  const parts: [string, readonly string[] | undefined][] = [
    ['APIGroups', rule.apiGroups],
    ['Resources', rule.resources],
    ['NonResourceURLs', rule.nonResourceURLs],
    ['ResourceNames', rule.resourceNames],
    ['Verbs', rule.verbs],
  ]
  const formatted = parts.flatMap(([name, list]) => (list && list.length > 0 ? [`${name}:${quotedList(list)}`] : []))
  return `{${formatted.join(', ')}}`
}

/** `["a" "b"]` */
export function quotedList(list: readonly string[]): string {
  return `[${list.map((one) => JSON.stringify(one)).join(' ')}]`
}
