/**
 * Prevents privilege escalation through RBAC: the writer of a role or binding must hold every permission that it grants,
 * unless the writer has `escalate` on roles, or `bind` on the bound role.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Identity } from '../../../crds/access/identity.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import {
  type BindingObject,
  isAggregated,
  missingRules,
  type PolicyRule,
  quotedList,
  RBAC_GROUP,
  type RoleObject,
  ruleText,
} from '../../../lib/domain/rbac/policy.ts'
import { type Authorizer, isSuperuser } from '../../auth/rbac/authorizer.ts'
import { forbidden, notFound, type StatusError } from '../../registry/errors.ts'
import type { WriteOptions } from '../../registry/writes.ts'
import type { ResourceRequest } from '../request.ts'

interface EscalationContext {
  readonly authorizer: Authorizer
  readonly identity: Identity
  readonly target: ResourceRequest
}

const FULL_AUTHORITY: readonly PolicyRule[] = [
  { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
  { verbs: ['*'], nonResourceURLs: ['*'] },
]

/** The guard throws 403, or 404 for a binding to a missing role. Returns undefined if there is nothing to guard. */
export function escalationGuard(
  authorizer: Authorizer,
  identity: Identity,
  target: ResourceRequest,
): WriteOptions['guard'] {
  if (target.kind.group !== RBAC_GROUP || isSuperuser(identity)) return undefined
  const requester = { authorizer, identity, target }
  const check = target.kind.plural.endsWith('bindings') ? checkBinding : checkRole
  return (object, next) => {
    if (next === undefined) return
    const previous = next === object ? undefined : object
    if (previous === undefined || !differsOnlyInGcFields(next, previous)) check(requester, next, previous)
  }
}

function checkRole(requester: EscalationContext, next: ApiObject, previous: ApiObject | undefined): void {
  const { authorizer, identity, target } = requester
  const { kind, namespace, name } = target
  const escalate = { verb: 'escalate', group: RBAC_GROUP, resource: kind.plural, namespace, name }
  if (authorizer.decide(identity, escalate).allowed) return
  const role = next as unknown as RoleObject
  requireHeld(requester, role.metadata.name, role.rules ?? [])
  const gathers = isAggregated(role) || (previous !== undefined && isAggregated(previous as unknown as RoleObject))
  if (gathers && missingRules(heldRules(requester), FULL_AUTHORITY).length > 0)
    throw refuse(requester, role.metadata.name, 'must have cluster-admin privileges to use the aggregationRule')
}

function checkBinding(requester: EscalationContext, next: ApiObject): void {
  const { authorizer, identity, target } = requester
  const { namespace } = target
  const { metadata, roleRef } = next as unknown as BindingObject
  const plural = roleRef.kind === 'Role' ? 'roles' : 'clusterroles'
  const bind = { verb: 'bind', group: RBAC_GROUP, resource: plural, namespace, name: roleRef.name }
  if (authorizer.decide(identity, bind).allowed) return
  const rules = authorizer.rulesOf(namespace, roleRef)
  // Kubernetes also reports the binding's kind here.
  if (rules === undefined) throw notFound(target.kind, roleRef.name)
  requireHeld(requester, metadata.name, rules)
}

function requireHeld(requester: EscalationContext, name: string, rules: readonly PolicyRule[]): void {
  const held = heldRules(requester)
  if (comparisonCost(held, rules) > MAX_COMPARISON_COST)
    throw refuse(
      requester,
      name,
      'the role has too many combinations of verb, group, resource and name to compare with your permissions; split it, or ask for the escalate permission',
    )
  const missing = missingRules(held, rules)
  if (missing.length === 0) return
  const { user, groups } = requester.identity
  const list = [...new Set(missing.map(ruleText))].sort().join('\n')
  const userText = `user ${JSON.stringify(user)} (groups=${quotedList(groups)})`
  throw refuse(requester, name, `${userText} is attempting to grant RBAC permissions not currently held:\n${list}`)
}

function heldRules({ authorizer, identity, target }: EscalationContext): readonly PolicyRule[] {
  return authorizer.rulesFor(identity, target.namespace).rules
}

/** Allows 50,000 combinations for a caller with an ordinary number of permissions. */
const MAX_COMPARISON_COST = 100_000_000
const MIN_COST_PER_COMBINATION = 2_000

/** A rule expands to the product of its lists, and each combination is compared with every entry of the held rules. */
function comparisonCost(held: readonly PolicyRule[], wanted: readonly PolicyRule[]): number {
  let combinations = 0
  for (const { verbs, apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } of wanted) {
    const targets = apiGroups.length * resources.length * Math.max(1, resourceNames.length) + nonResourceURLs.length
    combinations += Math.max(1, verbs.length) * targets
  }
  return combinations * Math.max(MIN_COST_PER_COMBINATION, held.flatMap(Object.values).flat().length)
}

function refuse({ target: { kind } }: EscalationContext, name: string, why: string): StatusError {
  return forbidden(`${kind.plural}.${kind.group} ${JSON.stringify(name)} is forbidden: ${why}`, kind, name)
}

/** Whether only finalizers and owner references differ. Garbage collection does not need the role's permissions. */
function differsOnlyInGcFields(next: ApiObject, previous: ApiObject): boolean {
  const rest = ({ metadata, ...object }: ApiObject) => {
    const { ownerReferences: _o, finalizers: _f, managedFields: _m, resourceVersion: _r, ...meta } = metadata
    return { ...object, metadata: { ...meta, generation: 0 } }
  }
  return isDeepStrictEqual(rest(next), rest(previous))
}
