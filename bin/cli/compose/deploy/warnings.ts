/** Describes the effects of a plan that may surprise the user. Pure. */
import { podSources } from '../../../../crds/kubernetes/pod/sources.ts'
import { CLAIMS } from '../../../../lib/client/resources.ts'
import type { ProjectPlan } from './plan.ts'
import { isServiceWorkload, objectKey, podTemplate, serviceName } from './state.ts'

export function listPlanWarnings(plan: ProjectPlan): string[] {
  return [...describeOrphans(plan), ...describeAbandonedClaims(plan)]
}

function describeOrphans({ orphans }: ProjectPlan): string[] {
  return orphans.map(
    ({ type, name, object }) =>
      `service ${serviceName(object)} has left the file, but ${type.singular}/${name} still exists; --remove-orphans deletes it`,
  )
}

/** A renamed volume starts empty, which would look like lost data. */
function describeAbandonedClaims({ state, manifests, services }: ProjectPlan): string[] {
  const declared = new Set(manifests.map(({ object }) => objectKey(object)))
  const activeNames = new Set(services.map(({ workload }) => serviceName(workload.object)))
  const deployed = state.own.filter((each) => isServiceWorkload(each) && activeNames.has(serviceName(each.object)))
  const mounted = new Set(deployed.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))
  // After "flotilla delete", no workload shows which claims were mounted, so a new claim suggests the rename.
  const existing = new Set([...state.own, ...state.others].map(({ object }) => objectKey(object)))
  const addsClaim = manifests.some(({ object }) => object.kind === CLAIMS.kind && !existing.has(objectKey(object)))
  const workloads = [...state.own, ...manifests].filter(isServiceWorkload)
  const used = new Set(workloads.flatMap(({ object }) => podSources(podTemplate(object).spec).claims))
  return state.own
    .filter(({ type, object }) => type === CLAIMS && !declared.has(objectKey(object)))
    .filter(({ name }) => mounted.has(name) || (addsClaim && !used.has(name)))
    .map(({ name }) => `the volume pvc/${name} is no longer mounted; its data is kept, but not copied to a new volume`)
}
