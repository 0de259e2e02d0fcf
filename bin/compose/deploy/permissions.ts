/** The permissions that an apply needs after its first write, and that no dry run has proven. */
import { ENDPOINT_SLICES, JOBS, PODS } from '../../../lib/client/resources.ts'
import {
  type Permission,
  permissionFor,
  requirePermissions,
} from '../../../lib/domain/operations/client/permissions.ts'
import type { Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import { listDeletions, type ProjectPlan } from './plan.ts'

export async function requireApplyPermissions(transaction: Transaction, plan: ProjectPlan): Promise<void> {
  const { session, types, planned, options } = transaction
  const { namespace } = plan.state
  const deleted = listDeletions(plan)
  const permissions: Permission[] = deleted.map(({ type, name }) => permissionFor('delete', type, { namespace, name }))

  for (const { object } of plan.manifests.filter((manifest) => !planned.has(manifest)))
    permissions.push(permissionFor('create', await types(object.apiVersion, object.kind), { namespace }))

  const isWaiting = options.wait || options.atomic || plan.services.some(({ dependsOn }) => dependsOn.length > 0)
  for (const type of isWaiting ? [PODS, JOBS, ENDPOINT_SLICES] : [])
    permissions.push(permissionFor('list', type, { namespace }), permissionFor('watch', type, { namespace }))
  await requirePermissions(session, permissions)
}
