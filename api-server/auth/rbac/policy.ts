/**
 * What RBAC objects say, as far as deciding needs it (lists left out are empty ones), which roles a role is put
 * together from, and whether some rules give at least what others give. The guard against escalation stands on that:
 * nobody may hand out what they do not have.
 */

import type { Metadata } from '../../../crds/kind.ts'
import { type Selector, selects } from '../../../crds/label-selector.ts'
import { trimEnd } from '../../../lib/trim.ts'

export interface PolicyRule {
  readonly verbs: readonly string[]
  readonly apiGroups?: readonly string[] | undefined
  /** `pods`, `pods/log`, `*` (with every subresource), `*`+`/scale`. */
  readonly resources?: readonly string[] | undefined
  /** Only these objects; none given means all of them. */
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

/** The user that a service account is, and the groups it is in by being one. */
export function serviceAccountUser(namespace: string, name: string): string {
  return `system:serviceaccount:${namespace}:${name}`
}

/** Undefined for users who are no service account. */
export function serviceAccountOf(user: string): { readonly namespace: string; readonly name: string } | undefined {
  const [system, type, namespace, name, ...rest] = user.split(':')
  if (system !== 'system' || type !== 'serviceaccount' || !namespace || !name || rest.length > 0) return undefined
  return { namespace, name }
}

export function serviceAccountGroups(namespace: string): string[] {
  return ['system:serviceaccounts', `system:serviceaccounts:${namespace}`]
}

/** Whether a role's rules are made, not written by hand. */
export function isAggregated({ aggregationRule }: RoleObject): boolean {
  return (aggregationRule?.clusterRoleSelectors?.length ?? 0) > 0
}

/** Every rule of the roles that a selector of `role` finds, in the order of selectors and names, each once. */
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

/** The pieces of `wanted` that `held` does not give, put together where they differ in verbs alone. */
export function missingRules(held: readonly PolicyRule[], wanted: readonly PolicyRule[]): PolicyRule[] {
  return compactRules(wanted.flatMap(piecesOf).filter((piece) => !held.some((rule) => covers(rule, piece))))
}

/** Rules of one verb, one group, one resource and at most one name, or of one verb and one path. */
export function piecesOf(rule: PolicyRule): PolicyRule[] {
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

/** Whether `rule` alone gives all that `piece` gives. */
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

/** Joins the verbs of rules that are otherwise the same, where those have one group and one resource. */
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

/** `{APIGroups:[""], Resources:["secrets"], Verbs:["get"]}`: how a refusal names a rule. */
export function ruleText(rule: PolicyRule): string {
  const parts: [string, readonly string[] | undefined][] = [
    ['APIGroups', rule.apiGroups],
    ['Resources', rule.resources],
    ['NonResourceURLs', rule.nonResourceURLs],
    ['ResourceNames', rule.resourceNames],
    ['Verbs', rule.verbs],
  ]
  const said = parts.flatMap(([name, list]) => (list && list.length > 0 ? [`${name}:${quotedList(list)}`] : []))
  return `{${said.join(', ')}}`
}

/** `["a" "b"]` */
export function quotedList(list: readonly string[]): string {
  return `[${list.map((one) => JSON.stringify(one)).join(' ')}]`
}
