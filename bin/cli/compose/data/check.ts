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
  operation: Operation,
  project: ComposeProject,
  plan: ProjectPlan,
  source: Pick<Comparison, 'declaredServices' | 'vacantPaths'>,
): Promise<string[]> {
  const { state, services } = plan
  const isFirstApply = readDeployedAttachments(state).size === 0 && describeClaims(state).size === 0
  if (!isFirstApply) return checkDetachments(operation, plan, source)
  const planned = groupAttachments(services.map(({ workload }) => workload.object))
  const twin = await findTwin(operation.transaction.session, project, planned)
  return twin === undefined ? [] : [twin]
}

export function checkDetachments(
  { projectName, options }: Operation,
  { state, services }: ProjectPlan,
  source: Pick<Comparison, 'declaredServices' | 'vacantPaths'>,
): string[] {
  const planned = groupAttachments(services.map(({ workload }) => workload.object))
  const comparison = { ...source, planned, deployed: readDeployedAttachments(state), claims: describeClaims(state) }
  const confirmed = new Set(options.allowDetach?.map((name) => toServiceLabel({ name: projectName }, name)))
  return findDetachments(comparison)
    .filter(({ service }) => !confirmed.has(service))
    .map((detachment) => describeDetachment(detachment, comparison))
}
