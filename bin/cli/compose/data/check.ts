/** Refuses a plan that would start a service without the data that it had. */
import { isGeneratedBuild } from '../../../../crds/image/reference.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordsAt } from '../../../../crds/kind/record.ts'
import type { Operation } from '../deploy/operation.ts'
import { repositoryName, toServiceLabel } from '../deploy/ownership.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { isServiceWorkload, podTemplate, serviceName } from '../deploy/state.ts'
import { describeClaims } from '../fleet-facts.ts'
import { checkRecreatedClaims } from './deleted-claims.ts'
import { type Comparison, describeDetachment, findDetachments } from './detachments.ts'
import { groupAttachments, readDeployedAttachments } from './record.ts'

/** Returns the refusals. The plan must be complete: a refused mount would count as removed. */
export function checkDetachments(
  { projectName, options }: Operation,
  plan: ProjectPlan,
  source: Pick<Comparison, 'declaredServices' | 'vacantPaths'>,
): string[] {
  const { state, services } = plan
  const deployed = state.own.filter(isServiceWorkload).map(({ object }) => object)
  const planned = services.map(({ workload }) => workload.object)
  const comparison: Comparison = {
    ...source,
    deployed: readDeployedAttachments(state),
    planned: groupAttachments(planned),
    programs: listPrograms([...deployed, ...planned]),
    claims: describeClaims(state),
  }
  const confirmed = new Set(options.allowDetach?.map((name) => toServiceLabel({ name: projectName }, name)))
  const detachments = findDetachments(comparison)
    .filter(({ service }) => !confirmed.has(service))
    .map((detachment) => describeDetachment(detachment, comparison))
  return [...detachments, ...checkRecreatedClaims(plan, confirmed)]
}

function listPrograms(workloads: readonly ApiObject[]): Map<string, string> {
  const programs = new Map<string, string>()
  for (const workload of workloads) {
    const [container] = recordsAt(podTemplate(workload).spec, 'containers')
    const image = String(container?.image)
    // A build is named after its service.
    if (!isGeneratedBuild(image)) programs.set(serviceName(workload) ?? '', repositoryName(image) ?? '')
  }
  return programs
}
