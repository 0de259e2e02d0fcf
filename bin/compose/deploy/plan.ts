/** Compares a mapped project with the fleet's state: what to apply, to replace and to delete. Pure. */

import { RECREATION } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { CLAIMS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import type { ProjectWrites, ServiceWrites } from '../../../lib/domain/operations/compose/roll-out.ts'
import { countReplicas, hasNoCompletions } from '../../../lib/domain/operations/compose/service-state.ts'
import {
  isAdditiveKind,
  isServiceWorkload,
  objectKey,
  type ProjectState,
  podLabels,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import type { MappedService, ServiceDependency } from '../mapping/result.ts'
import { readConfigHash, readTemplateAnnotation, withTemplateAnnotation } from './config-hash.ts'
import { listReruns, needsNewJob, withReruns } from './reruns.ts'
import type { WaitLimits } from './wait-limits.ts'

/** Its workload has its config hash. */
export interface DesiredService extends MappedService {
  readonly limits: WaitLimits
  readonly profiles?: readonly string[] | undefined
  /** Its containers are replaced even if it is unchanged. */
  readonly isForced?: boolean
}

export interface DesiredProject {
  /** The objects that belong to no single service. */
  readonly shared: readonly ApiObject[]
  /** Dependencies come first. The deployed services that are not listed stay as they are, unless they are orphans. */
  readonly services: readonly DesiredService[]
}

export interface ServicePlan extends ServiceWrites {
  readonly dependsOn: readonly ServiceDependency[]
  readonly declaredDependencies: readonly ServiceDependency[]
  readonly limits: WaitLimits
  readonly profiles?: readonly string[] | undefined
}

export interface ProjectPlan extends ProjectWrites {
  readonly state: ProjectState
  /** All objects to apply: the shared ones, and then those of each service. */
  readonly manifests: readonly Manifest[]
  readonly services: readonly ServicePlan[]
  /** The workloads that keep running although their service has left the file. */
  readonly orphans: readonly Listed[]
}

export interface PlanOptions {
  /** The label values of all services in the files. One of an inactive profile is left alone. */
  readonly declaredServices: ReadonlySet<string>
  readonly removeOrphans: boolean
  /** The planned services may be earlier versions, which are members of networks that have left the file. */
  readonly keepsNetworks?: boolean | undefined
  readonly rerunsTasks?: boolean | undefined
  /** Whether the server can resize a running Job. */
  readonly scalesJobs?: boolean | undefined
}

export function planProject(desired: DesiredProject, state: ProjectState, options: PlanOptions): ProjectPlan {
  const services = desired.services.map((service, index) =>
    planService(service, desired.services.slice(0, index), state, options),
  )
  const serviceManifests = services.flatMap(({ resources, workload }) => [...resources, workload])
  const shared = desired.shared.map((object) =>
    toManifest(withoutExistingClaimSpec(object, state), 'the Compose project'),
  )
  const manifests = [...shared, ...serviceManifests]

  const wanted = new Set(manifests.map(({ object }) => objectKey(object)))
  const replaced = services.flatMap((service) => service.replaced)
  const unwanted = state.own.filter(
    (each) => !wanted.has(objectKey(each.object)) && !isAdditiveKind(each.type.kind) && !replaced.includes(each),
  )
  const isOrphan = ({ object }: Listed): boolean => !options.declaredServices.has(serviceName(object) ?? '')
  const remaining = unwanted.filter((each) => isServiceWorkload(each) && !(options.removeOrphans && isOrphan(each)))
  const running = [...remaining, ...(options.keepsNetworks ? services.map(({ workload }) => workload) : [])]
  const obsolete = unwanted.filter(({ object }) => !running.some((workload) => isNeededBy(workload.object, object)))
  return { state, manifests, shared, services, obsolete, orphans: remaining.filter(isOrphan) }
}

export function listDeletions({ obsolete, services }: ProjectPlan): Listed[] {
  return [...obsolete, ...services.flatMap(({ replaced }) => replaced)]
}

function planService(
  service: DesiredService,
  earlier: readonly DesiredService[],
  state: ProjectState,
  options: PlanOptions,
): ServicePlan {
  const { name, workload, objects, dependsOn, limits, isForced = false } = service
  const source = `service ${name}`
  const deployed = state.own.filter((each) => isServiceWorkload(each) && each.name === workload.metadata.name)
  const isResized = deployed.some(({ object }) => countReplicas(object) !== countReplicas(workload))
  const reruns = deployed.flatMap(({ object }) => listReruns(object, state, options.rerunsTasks || isResized))
  const change = { isResized, hasReruns: reruns.length > 0, scalesJobs: options.scalesJobs === true }
  const replaced = deployed.filter(({ object }) =>
    mustReplace(object, workload, isForced || needsNewJob(object, state, change)),
  )
  const kept = deployed.find((each) => !replaced.includes(each))
  const updated = withRecreation(withCompletions(workload, kept?.object), kept?.object, isForced)
  return {
    name,
    workload: toManifest(withReruns(updated, kept ? reruns : []), source),
    resources: objects.map((object) => toManifest(object, source)),
    declaredDependencies: dependsOn,
    dependsOn: dependsOn.filter((dependency) => earlier.some((other) => other.name === dependency.service)),
    limits,
    profiles: service.profiles,
    replaced,
  }
}

/** Later applies repeat the count, because its removal would restart the service again. */
function withRecreation(workload: ApiObject, current: ApiObject | undefined, isForced: boolean): ApiObject {
  if (current === undefined) return workload
  const count = readTemplateAnnotation(current, RECREATION)
  return withTemplateAnnotation(workload, RECREATION, isForced ? String((Number(count) || 0) + 1) : count)
}

/** The completions of a restored Job are immutable. */
function withCompletions(workload: ApiObject, current: ApiObject | undefined): ApiObject {
  const isRestored = current !== undefined && hasNoCompletions(current)
  return isRestored ? { ...workload, spec: { ...specOf(workload), completions: 0 } } : workload
}

/** An imported or restored claim has its own size and volume, and the file does not overrule them. */
function withoutExistingClaimSpec(object: ApiObject, { own, others }: ProjectState): ApiObject {
  if (object.kind !== CLAIMS.kind) return object
  const exists = [...own, ...others].some((each) => objectKey(each.object) === objectKey(object))
  const { spec: _spec, ...rest } = object
  return exists ? rest : object
}

function mustReplace(current: ApiObject, wanted: ApiObject, isRerun: boolean): boolean {
  if (current.kind !== wanted.kind || current.metadata.deletionTimestamp) return true
  if (current.kind !== 'Job') return false
  return isRerun || readConfigHash(current) !== readConfigHash(wanted)
}

/** Without the policy of its network, a remaining service would be open to the whole fleet. */
function isNeededBy(workload: ApiObject, object: ApiObject): boolean {
  if (serviceName(object) !== undefined) return serviceName(object) === serviceName(workload)
  const podSelector = recordAt(object.spec, 'podSelector') as Selector | undefined
  return podSelector !== undefined && selects(podSelector, podLabels(workload))
}

function toManifest(object: ApiObject, source: string): Manifest {
  return { object, source, duplicateFields: [], isAdditive: isAdditiveKind(object.kind) }
}
