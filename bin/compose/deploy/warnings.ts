/** Describes the effects of a plan that may surprise the user. Pure. */
import { posix } from 'node:path'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { CLAIMS } from '../../../lib/client/resources.ts'
import { isServiceWorkload, objectKey, podSpec, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { listDeletions, type ProjectPlan } from './plan.ts'

const MAX_NAMED_FILES = 5

export function listPlanWarnings(plan: ProjectPlan): string[] {
  return [...describeOrphans(plan), ...describeAbandonedClaims(plan)]
}

/** A file that Git ignores is missing from every other checkout. */
export function warnOfRemovedUploads({ state, services }: ProjectPlan): string[] {
  return services.flatMap(({ name, workload }) => {
    const kept = new Set(listUploadedFiles(workload.object))
    const removed = state.own
      .filter((each) => isServiceWorkload(each) && serviceName(each.object) === serviceName(workload.object))
      .flatMap(({ object }) => listUploadedFiles(object))
      .filter((path) => !kept.has(path))
    if (removed.length === 0) return []
    return `service ${name}: this apply removes uploaded files: ${abbreviateList(removed, MAX_NAMED_FILES)}`
  })
}

/** Returns their paths in the container. */
function listUploadedFiles(workload: ApiObject): string[] {
  const { containers, volumes = [] } = podSpec(workload)
  return (containers[0]?.volumeMounts ?? []).flatMap(({ name, mountPath, subPath = '' }) => {
    const items = volumes.find((volume) => volume.name === name)?.secret?.items ?? []
    return items.map(({ path }) => posix.join(mountPath, posix.relative(subPath, path)))
  })
}

function describeOrphans({ orphans }: ProjectPlan): string[] {
  return orphans.map(
    ({ type, name, object }) =>
      `service ${serviceName(object)} has left the file, but ${type.singular}/${name} still exists; --remove-orphans deletes it`,
  )
}

/** A renamed volume starts empty, which would look like lost data. */
function describeAbandonedClaims(plan: ProjectPlan): string[] {
  const { state, manifests, services } = plan
  const declared = new Set(manifests.map(({ object }) => objectKey(object)))
  const activeNames = new Set(services.map(({ workload }) => serviceName(workload.object)))
  const deployed = state.own.filter((each) => isServiceWorkload(each) && activeNames.has(serviceName(each.object)))
  const mounted = listMountedClaims(deployed)
  // A rollback declares no claims, and an apply of some services declares only theirs.
  const superseded = new Set([...deployed, ...listDeletions(plan)])
  const stillMounted = listMountedClaims([...manifests, ...state.own.filter((each) => !superseded.has(each))])
  // After "flotilla delete", no workload shows which claims were mounted, so a new claim suggests the rename.
  const existing = new Set([...state.own, ...state.others].map(({ object }) => objectKey(object)))
  const addsClaim = manifests.some(({ object }) => object.kind === CLAIMS.kind && !existing.has(objectKey(object)))
  const used = listMountedClaims(state.own)
  return state.own
    .filter(({ type, name, object }) => type === CLAIMS && !declared.has(objectKey(object)) && !stillMounted.has(name))
    .filter(({ name }) => mounted.has(name) || (addsClaim && !used.has(name)))
    .map(({ name }) => `the volume pvc/${name} is no longer mounted; its data is kept, but not copied to a new volume`)
}

function listMountedClaims(objects: readonly { readonly object: ApiObject }[]): Set<string> {
  return new Set(objects.filter(isServiceWorkload).flatMap(({ object }) => podSources(podSpec(object)).claims))
}
