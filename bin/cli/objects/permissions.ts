/** Checks the permissions for many objects with few requests. */
import type { ResourceType } from '../../../lib/client/resources.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { hasPermission, permissionFor } from '../client/permissions.ts'
import type { Session } from '../client/session.ts'

interface Target {
  readonly type: ResourceType
  readonly namespace?: string | undefined
}

/** The targets for whose kind and namespace the user lacks one of the verbs. A rule may still allow them by name. */
export async function findRestricted<T extends Target>(
  session: Session,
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
