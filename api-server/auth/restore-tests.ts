/** Keeps a RestoreTest from granting its creator more than the creator's own permissions. */

import type { Identity } from '../../crds/access/identity.ts'
import { RestoreTest } from '../../crds/backup/restore-test.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { ResourceAttributes } from './authorize.ts'
import type { Authorizer } from './rbac/authorizer.ts'

/** Checks only a creation, for which both objects are the same, because the spec is immutable. */
export function restoreTestGuard(
  authorizer: Authorizer,
  identity: Identity,
  { group, resource, namespace }: ResourceAttributes,
  refuse: (message: string) => Error,
): ((object: ApiObject, next?: ApiObject) => void) | undefined {
  if (group !== RestoreTest.group || resource !== RestoreTest.plural) return undefined
  return (object, next) => {
    if (next !== object) return
    for (const permission of requiredPermissions((object as Partial<RestoreTest>).spec, namespace)) {
      const decision = authorizer.decide(identity, permission)
      if (!decision.allowed) throw refuse(`this restore test requires a further permission: ${decision.reason}`)
    }
  }
}

/** A command can print the data and the Secrets of any workload that mounts the claim, even of one that has no pod. */
function requiredPermissions(
  spec: Partial<RestoreTest['spec']> | undefined,
  namespace: string | undefined,
): ResourceAttributes[] {
  const { source, command, container, machineName } = spec ?? {}
  const overridesPolicy = Boolean(command?.length || container || machineName)
  if (source?.kind === 'Unit') {
    const unit = { group: RestoreTest.group, resource: 'units', name: source.name }
    return [overridesPolicy ? { ...unit, verb: 'create', subresource: 'exec' } : { ...unit, verb: 'update' }]
  }
  const createPods = { verb: 'create', group: '', resource: 'pods', namespace }
  return overridesPolicy ? [createPods, { ...createPods, subresource: 'exec' }] : []
}
