/** Explains the claims that were deleted while a deployed service mounts them. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { CLAIMS } from '../../../lib/client/resources.ts'
import {
  isServiceWorkload,
  objectKey,
  objectsOf,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import type { ProjectPlan } from '../deploy/plan.ts'

export function describeDeletedClaims(workload: ApiObject, state: ProjectState): string[] {
  return listClaimNames(workload).flatMap((name) => describeDeletion(workload, name, state) ?? [])
}

/** Refuses to replace such a claim with an empty one, except for the `confirmed` services. */
export function checkRecreatedClaims(
  { state, shared }: ProjectPlan,
  confirmed: ReadonlySet<string | undefined>,
): string[] {
  const existing = new Set(objectsOf(state, CLAIMS).map(objectKey))
  const created = shared.filter(({ object }) => object.kind === CLAIMS.kind && !existing.has(objectKey(object)))
  const createdNames = new Set(created.map(({ object }) => object.metadata.name))
  const deployed = state.own.filter(isServiceWorkload).map(({ object }) => object)
  return deployed.flatMap((workload) => {
    if (workload.metadata.deletionTimestamp || confirmed.has(serviceName(workload))) return []
    const confirmation = `To continue with an empty volume, add --allow-detach ${serviceName(workload)}`
    const recreated = listClaimNames(workload).filter((name) => createdNames.has(name))
    return recreated.map((name) => `${describeDeletion(workload, name, state)}. ${confirmation}`)
  })
}

/** Undefined if the claim exists and is not being deleted. */
export function describeDeletion(workload: ApiObject, claimName: string, state: ProjectState): string | undefined {
  const claim = objectsOf(state, CLAIMS).find(({ metadata }) => metadata.name === claimName)
  const subject = `service ${serviceName(workload)}: the volume pvc/${claimName}`
  const key = `pvc/${state.namespace}/${claimName}`
  const revert = `"flotilla volume revert ${key}"`
  if (claim === undefined)
    return `${subject} was deleted; ${revert} recovers a kept copy, and "flotilla volume restore ${key}" a backup`
  if (!claim.metadata.deletionTimestamp) return undefined
  return `${subject} is being deleted; to keep its data, run ${revert} within seven days of stopping the service`
}

function listClaimNames(workload: ApiObject): readonly string[] {
  return podSources(podTemplate(workload).spec).claims
}
