/** The permissions that an apply needs after its first write, and that no dry run has proven. */
import { ENDPOINT_SLICES, JOBS, PODS } from '../../../../lib/client/resources.ts'
import { type Permission, permissionFor, requirePermissions } from '../../client/permissions.ts'
import type { Transaction } from '../../objects/atomic/transaction.ts'
import type { ProjectPlan } from './plan.ts'

export async function requireApplyPermissions(transaction: Transaction, plan: ProjectPlan): Promise<void> {
  const { session, interrupted, types, planned, options } = transaction
  const { namespace } = plan.state
  const deleted = [...plan.obsolete, ...plan.services.flatMap(({ replaced }) => replaced)]
  const permissions: Permission[] = deleted.map(({ type, name }) => permissionFor('delete', type, { namespace, name }))

  for (const { object } of plan.manifests.filter((manifest) => !planned.has(manifest)))
    permissions.push(permissionFor('create', await types(object.apiVersion, object.kind), { namespace }))

  const isWaiting = options.wait || options.atomic || plan.services.some(({ dependsOn }) => dependsOn.length > 0)
  for (const type of isWaiting ? [PODS, JOBS, ENDPOINT_SLICES] : [])
    permissions.push(permissionFor('list', type, { namespace }), permissionFor('watch', type, { namespace }))
  await requirePermissions({ api: session.api, signal: interrupted }, permissions)
}
