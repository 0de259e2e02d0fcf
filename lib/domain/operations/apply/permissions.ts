/** Checks the permissions for many objects with few requests. */
import { recordAt } from '../../../../crds/kind/record.ts'
import { isApiError } from '../../../client/api-error.ts'
import type { ResourceType } from '../../../client/resources.ts'
import { groupBy } from '../../../util/group-by.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { RBAC_GROUP } from '../../rbac/policy.ts'
import { hasPermission, type Permission, permissionFor } from '../client/permissions.ts'
import type { ApiSession } from '../client/session.ts'

interface Target {
  readonly type: ResourceType
  readonly namespace?: string | undefined
}

interface ManifestTarget extends Target {
  readonly item: Manifest
}

/** The targets for whose kind and namespace the user lacks one of the verbs. A rule may still allow them by name. */
export async function findRestricted<T extends Target>(
  session: ApiSession,
  verbs: readonly string[],
  targets: readonly T[],
): Promise<T[]> {
  if (await hasPermission(session, { verb: '*', group: '*', resource: '*' })) return []
  const collections = groupBy(targets, ({ type, namespace }) => [type.group, type.plural, namespace].join('/'))
  const restricted: T[][] = []
  for (const members of collections.values()) {
    const [first] = members
    if (first === undefined) continue
    const permissions = verbs.map((verb) => permissionFor(verb, first.type, { namespace: first.namespace }))
    const allowed = await Promise.all(permissions.map((permission) => hasPermission(session, permission)))
    if (allowed.includes(false)) restricted.push(members)
  }
  return restricted.flat()
}

/** Omits the targets after the first role or binding that may give the user more permissions. */
export async function takeUntilEscalation<T extends ManifestTarget>(
  session: ApiSession,
  targets: readonly T[],
): Promise<readonly T[]> {
  for (const [index, target] of targets.entries()) {
    const mayEscalate = target.type.group === RBAC_GROUP && (await hasPermission(session, escalationPermission(target)))
    if (mayEscalate) return targets.slice(0, index + 1)
  }
  return targets
}

function escalationPermission({ type, namespace, item: { object } }: ManifestTarget): Permission {
  if (!type.kind.endsWith('Binding')) return permissionFor('escalate', type, { namespace, name: object.metadata.name })
  const role = recordAt(object, 'roleRef') ?? {}
  const resource = role.kind === 'Role' ? 'roles' : 'clusterroles'
  return { verb: 'bind', group: RBAC_GROUP, resource, namespace, name: String(role.name) }
}

/** Admission also returns 403, for example for a pod whose ServiceAccount an earlier manifest has yet to create. */
export function isMissingPermission(error: unknown): boolean {
  return isApiError(error, 403) && / cannot \w+ resource "/.test(error.message)
}
