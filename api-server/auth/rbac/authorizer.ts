/** Combines the fixed component roles, the machine authorizer, RBAC and the implied permissions, in that order. */

import { API_SERVER_USER, type Identity, MASTERS_GROUP } from '../../../crds/access/identity.ts'
import { compactRules, type PolicyRule, type RoleRef } from '../../../lib/domain/rbac/policy.ts'
import { type Attributes, type Decision, decideByRole, forbiddenMessage } from '../authorize.ts'
import { type ResourceRule, rolesOf } from '../fixed-roles.ts'
import { decideByImplication } from '../implied-permissions.ts'
import type { MachineSources } from '../machine-sources.ts'
import type { Grant, Grants } from './grants.ts'

export interface UserRules {
  readonly rules: readonly PolicyRule[]
  /** Whether some permissions depend on the object and cannot be expressed as rules. */
  readonly incomplete: boolean
  /** Names the bound roles that do not exist, or is empty. */
  readonly missing: string
}

export interface Authorizer {
  decide(identity: Identity, attributes: Attributes): Decision
  /** The permissions of `identity` in `namespace`, or cluster-wide if it is undefined. */
  rulesFor(identity: Identity, namespace: string | undefined): UserRules
  /** The rules of the role that a binding in `namespace` references, or undefined if it does not exist. */
  rulesOf(namespace: string | undefined, ref: RoleRef): readonly PolicyRule[] | undefined
  readonly boundNamespaces: Grants['boundNamespaces']
  readonly isUsedByUnit: MachineSources['isUsedByUnit']
}

export function createAuthorizer(grants: Grants, sources: Pick<MachineSources, 'allows' | 'isUsedByUnit'>): Authorizer {
  return {
    decide: (identity, attributes) => {
      const fixed = decideByRole(identity, attributes)
      if (fixed !== undefined && fixed.condition === undefined) return fixed
      if (sources.allows(identity, attributes))
        return { allowed: true, reason: 'a unit or pod of this machine names it' }
      const grant = grants.find(identity, attributes)
      if (grant !== undefined) return { allowed: true, reason: reasonOf(grant) }
      const implied = decideByImplication(attributes, (other) => grants.find(identity, other) !== undefined)
      return fixed ?? implied ?? { allowed: false, reason: refusal(grants, identity, attributes) }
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
    boundNamespaces: (identity) => grants.boundNamespaces(identity),
    isUsedByUnit: (resource, name) => sources.isUsedByUnit(resource, name),
  }
}

/** Superusers are exempt from the escalation check. */
export function isSuperuser({ user, groups }: Identity): boolean {
  return groups.includes(MASTERS_GROUP) || user === API_SERVER_USER
}

/** Only a wildcard in a rule matches a wildcard in a request. */
const ALL_PERMISSIONS: readonly Attributes[] = [
  { verb: '*', group: '*', resource: '*' },
  { verb: '*', path: '*' },
]

/** Whether a user has every permission in the whole fleet, as `cluster-admin` and `system:masters` do. */
export function isAdministrator(authorizer: Authorizer, identity: Identity): boolean {
  if (identity.groups.includes(MASTERS_GROUP)) return true
  // That certificate identifies a server to the agents, and is not meant for administration.
  if (identity.user === API_SERVER_USER) return false
  return ALL_PERMISSIONS.every((permission) => authorizer.decide(identity, permission).allowed)
}

function reasonOf({ binding, role, subject }: Grant): string {
  return `RBAC: allowed by ${binding} of ${role.kind} "${role.name}" to ${subject}`
}

/** The denial message, which also names any bound roles that do not exist. */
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

/** An undefined `namespace` selects the cluster-wide rules. */
function fixedRules(identity: Identity, namespace: string | undefined): Omit<UserRules, 'missing'> {
  const roles = rolesOf(identity)
  const resources = roles.flatMap((role) => role.resources)
  const applicable = resources.filter(
    ({ namespaces }) => namespaces === undefined || namespaces.includes(namespace ?? ''),
  )
  const unconditional = applicable.filter(
    ({ condition, selector }) => condition === undefined && selector === undefined,
  )
  return {
    rules: [
      ...unconditional.map(resourcePolicy),
      ...roles.flatMap((role) => role.paths.map(({ verbs, paths }) => ({ verbs, nonResourceURLs: paths }))),
    ],
    incomplete: unconditional.length < applicable.length,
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
