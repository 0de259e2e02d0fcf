/** All that decides together: the fixed roles of our own parts first, then what RBAC objects grant on top of them. */
import {
  type Attributes,
  type Decision,
  decideByRole,
  forbiddenMessage,
  type ResourceRule,
  rolesOf,
} from '../authorize.ts'
import { API_SERVER_USER, type Identity, MASTERS_GROUP } from '../identity.ts'
import type { MachineSources } from '../machine-sources.ts'
import type { Grant, Grants } from './grants.ts'
import { compactRules, type PolicyRule, type RoleRef } from './policy.ts'

export interface UserRules {
  readonly rules: readonly PolicyRule[]
  /** Some of what is allowed depends on the object, which no rule can say. */
  readonly incomplete: boolean
  /** Which bound roles are not there; empty when all are. */
  readonly missing: string
}

export interface Authorizer {
  decide(identity: Identity, attributes: Attributes): Decision
  /** What `identity` may do in `namespace`, or everywhere where none is given. */
  rulesFor(identity: Identity, namespace: string | undefined): UserRules
  /** Rules of the role that a binding in `namespace` names; undefined when there is none. */
  rulesOf(namespace: string | undefined, ref: RoleRef): readonly PolicyRule[] | undefined
  readonly isUsedByUnit: MachineSources['isUsedByUnit']
}

/** `sources`: what machines may have because of what runs on them. */
export function createAuthorizer(grants: Grants, sources: Pick<MachineSources, 'allows' | 'isUsedByUnit'>): Authorizer {
  return {
    decide: (identity, attributes) => {
      const fixed = decideByRole(identity, attributes)
      if (fixed !== undefined && fixed.condition === undefined) return fixed
      if (sources.allows(identity, attributes))
        return { allowed: true, reason: 'a unit or pod of this machine names it' }
      const grant = grants.find(identity, attributes)
      if (grant !== undefined) return { allowed: true, reason: reasonOf(grant) }
      return fixed ?? { allowed: false, reason: refusal(grants, identity, attributes) }
    },
    rulesFor: (identity, namespace) => {
      const fixed = fixedRules(identity, namespace)
      return {
        rules: compactRules([...fixed.rules, ...grants.rulesFor(identity, namespace)]),
        incomplete: fixed.incomplete,
        missing: missingText(grants, identity, namespace),
      }
    },
    rulesOf: (namespace, ref) => grants.rulesOf(namespace, ref),
    isUsedByUnit: (resource, name) => sources.isUsedByUnit(resource, name),
  }
}

/** Whether nothing can be refused to `identity`, so that handing out rights needs no guard. */
export function mayEverything({ user, groups }: Identity): boolean {
  return groups.includes(MASTERS_GROUP) || user === API_SERVER_USER
}

function reasonOf({ binding, role, subject }: Grant): string {
  return `RBAC: allowed by ${binding} of ${role.kind} "${role.name}" to ${subject}`
}

/** A denial that would have been different, had a bound role existed, says so. */
function refusal(grants: Grants, identity: Identity, attributes: Attributes): string {
  const namespace = attributes.path === undefined ? attributes.namespace : undefined
  const missing = missingText(grants, identity, namespace)
  return forbiddenMessage(identity, attributes) + (missing === '' ? '' : `: RBAC: ${missing}`)
}

function missingText(grants: Grants, identity: Identity, namespace: string | undefined): string {
  const all = grants.missingRoles(identity, namespace).map(notFound)
  return all.length > 1 ? `[${all.join(', ')}]` : all.join('')
}

function notFound({ kind, name }: RoleRef): string {
  return `${kind.toLowerCase()}.rbac.authorization.k8s.io "${name}" not found`
}

/** `namespace` is where one asks; undefined for what holds everywhere. */
function fixedRules(identity: Identity, namespace: string | undefined): Omit<UserRules, 'missing'> {
  const roles = rolesOf(identity)
  const resources = roles.flatMap((role) => role.resources)
  const here = resources.filter(({ namespaces }) => namespaces === undefined || namespaces.includes(namespace ?? ''))
  return {
    rules: [
      ...here.filter(({ condition }) => condition === undefined).map(resourcePolicy),
      ...roles.flatMap((role) => role.paths.map(({ verbs, paths }) => ({ verbs, nonResourceURLs: paths }))),
    ],
    incomplete: here.some(({ condition }) => condition !== undefined),
  }
}

function resourcePolicy({ verbs, groups, resources, subresources, names }: ResourceRule): PolicyRule {
  const withSubresources = resources.flatMap((resource) =>
    subresources.includes('*') && resource === '*'
      ? ['*']
      : subresources.map((subresource) => (subresource === '' ? resource : `${resource}/${subresource}`)),
  )
  return { verbs, apiGroups: groups, resources: withSubresources, ...(names && { resourceNames: names }) }
}
