/** Refuses a plan that would start a service without the data that it had, and warns if the data changes its path. */

import { isGeneratedBuild } from '../../../crds/image/reference.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordsAt } from '../../../crds/kind/record.ts'
import { isServiceWorkload, podTemplate, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import type { Operation } from '../deploy/operation.ts'
import { repositoryName, toServiceLabel } from '../deploy/ownership.ts'
import type { ProjectPlan } from '../deploy/plan.ts'
import { describeClaims } from '../fleet-facts.ts'
import { describeLocation, findNewTarget, resolveTarget } from './attachments.ts'
import { checkRecreatedClaims } from './deleted-claims.ts'
import { type Comparison, describeDetachment, findDetachments } from './detachments.ts'
import { groupAttachments, readDeployedAttachments } from './record.ts'
import { checkUnmountedData, type UnmountedData } from './unmounted-data.ts'

/** Returns the refusals. The plan must be complete: a refused mount would count as removed. */
export function checkDetachments(
  { projectName, options }: Operation,
  plan: ProjectPlan,
  source: Pick<Comparison, 'declaredServices' | 'vacantPaths' | 'isRollback'>,
  unmountedData: UnmountedData = new Map(),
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
  const unmounted = [...comparison.planned.keys()]
    .filter((service) => !confirmed.has(service))
    .flatMap((service) => checkUnmountedData(service, unmountedData, comparison) ?? [])
  return [...detachments, ...unmounted, ...checkRecreatedClaims(plan, confirmed)]
}

/** A program that still uses the previous path of a mount would start without its data. */
export function warnOfMovedMounts({ state, services }: ProjectPlan): string[] {
  const deployedByService = readDeployedAttachments(state)
  const plannedByService = groupAttachments(services.map(({ workload }) => workload.object))
  return [...plannedByService].flatMap(([service, planned]) => {
    const deployed = deployedByService.get(service) ?? []
    return deployed.flatMap((mount) => {
      const target = findNewTarget(mount, deployed, planned)
      if (target === undefined) return []
      const change = `the mount of ${describeLocation(mount)} moves from ${mount.target} to ${target}`
      const successor = resolveTarget(planned, mount.target)
      const replacement = successor ? `, and ${mount.target} becomes ${describeLocation(successor)}` : ''
      return `service ${service}: ${change}${replacement}; check that the program uses the new path`
    })
  })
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
