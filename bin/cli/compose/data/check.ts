/** Refuses a plan that would start a service without the data that it had. */
import type { Operation } from '../deploy/operation.ts'
import { toServiceLabel } from '../deploy/ownership.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { describeClaims } from '../fleet-facts.ts'
import type { ComposeProject } from '../schema.ts'
import { type Comparison, describeDetachment, findDetachments } from './detachments.ts'
import { groupAttachments, readDeployedAttachments } from './record.ts'
import { findTwin } from './twin.ts'

/** Returns the refusals. The plan must be complete: a refused mount would count as removed. */
export async function checkData(
  { transaction, options }: Operation,
  project: ComposeProject,
  { state, services }: ProjectPlan,
  source: Pick<Comparison, 'declaredServices' | 'vacantPaths'>,
): Promise<string[]> {
  const planned = groupAttachments(services.map(({ workload }) => workload.object))
  const comparison = { ...source, planned, deployed: readDeployedAttachments(state), claims: describeClaims(state) }
  if (comparison.deployed.size === 0 && comparison.claims.size === 0) {
    const twin = await findTwin(transaction.session, project, planned)
    return twin === undefined ? [] : [twin]
  }
  const confirmed = new Set(options.allowDetach?.map((name) => toServiceLabel(project, name)))
  return findDetachments(comparison)
    .filter(({ service }) => !confirmed.has(service))
    .map((detachment) => describeDetachment(detachment, comparison))
}
