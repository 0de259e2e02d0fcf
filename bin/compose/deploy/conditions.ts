/** Evaluates the conditions of `depends_on` for the current version of a service. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import type { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../../crds/kubernetes/well-known-keys.ts'
import { isFailure, listExits, type ReplicaExit } from '../../../lib/domain/workloads/exits.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive } from '../../../lib/domain/workloads/replacement.ts'
import { resultOf } from '../../cli/objects/atomic/targets.ts'
import type { DependencyCondition } from '../schema.ts'
import { countReplicas, findStartError, isStopped, listContainers } from '../service-state.ts'
import type { Observed } from './namespace-watch.ts'

export type ConditionState = 'met' | 'pending' | 'failed'

/** `workload` is the stored object. A running Job counts as healthy, and so does a completed one. */
export function evaluateCondition(
  workload: ApiObject,
  condition: DependencyCondition,
  observed: Observed,
): ConditionState {
  if (condition === 'service_started' && hasStartError(workload, observed)) return 'failed'
  const result = resultOf(observed.jobs.find(({ metadata }) => metadata.uid === workload.metadata.uid))
  if (result !== undefined) return result.isComplete || condition === 'service_started' ? 'met' : 'failed'
  if (condition === 'service_completed_successfully') return 'pending'
  if (isStopped(workload)) return 'met'
  const exits = listCurrentExits(workload, observed)
  if (condition === 'service_healthy' && exits.some((exit) => isUnexpected(exit, workload))) return 'failed'
  const satisfies = condition === 'service_healthy' ? isPodAvailable : hasStarted
  const pods = listCurrentPods(workload, observed).filter((pod) => satisfies(pod) && resolves(workload, pod, observed))
  return pods.length + exits.length >= countReplicas(workload) ? 'met' : 'pending'
}

/** Explains the state `failed`, in a phrase that follows the service's name. */
export function describeFailure(workload: ApiObject, observed: Observed): string {
  if (hasStartError(workload, observed)) return 'cannot start'
  if (workload.kind === 'Job') return 'has failed'
  const failure = listCurrentExits(workload, observed).find(isFailure)
  if (failure !== undefined) return `exited with code ${failure.exitCode}`
  return `exited with code 0; if it is a task, give it 'restart: "no"'`
}

function hasStartError(workload: ApiObject, { pods }: Observed): boolean {
  const current = pods.filter((pod) => hasCurrentTemplate(pod, workload) && !pod.metadata.deletionTimestamp)
  return listContainers(workload, current).some(({ pod }) => findStartError(pod) !== undefined)
}

/** The wait accepts no exit of a server that it has started, not even one with 0. */
function isUnexpected(exit: ReplicaExit, workload: ApiObject): boolean {
  const isEarlier = listExits(workload).some(({ uid }) => uid === exit.uid)
  return isFailure(exit) || (workload.kind !== 'Job' && isServer(workload) && !isEarlier)
}

/** A service with neither ports nor a health check may be a task, such as a seed. */
function isServer(workload: ApiObject): boolean {
  const { containers = [] } = (workload as Deployment).spec.template.spec ?? {}
  return containers.some(({ ports = [], readinessProbe }) => ports.length > 0 || readinessProbe !== undefined)
}

function listCurrentExits(workload: ApiObject, { pods }: Observed): ReplicaExit[] {
  const current = pods.filter((pod) => hasCurrentTemplate(pod, workload))
  const { metadata, status } = workload as Deployment
  // The recorded exits may be those of the previous template.
  const isRecordCurrent = status?.observedGeneration === metadata.generation
  return listExits(workload, current).filter(
    ({ uid }) => isRecordCurrent || current.some((pod) => pod.metadata.uid === uid),
  )
}

/** The active pods of the workload's current template. */
export function listCurrentPods(workload: ApiObject, { pods }: Observed): Pod[] {
  return pods.filter((pod) => hasCurrentTemplate(pod, workload) && isCountedAsActive(pod))
}

/** The template's annotations include its hash, and the time of a requested restart. */
export function hasCurrentTemplate({ metadata }: Pod, workload: ApiObject): boolean {
  const owner = controllerOf(metadata)
  if (workload.kind === 'Job') return owner?.uid === workload.metadata.uid
  const annotations = Object.entries((workload as Deployment).spec.template.metadata?.annotations ?? {})
  return owner !== undefined && annotations.every(([key, value]) => metadata.annotations?.[key] === value)
}

function hasStarted({ status }: Pod): boolean {
  return status?.phase === 'Running'
}

/** The service's name leads to the endpoints of the Service that has the workload's name. */
function resolves(workload: ApiObject, pod: Pod, { slices }: Observed): boolean {
  return slices
    .filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === workload.metadata.name)
    .flatMap(({ endpoints }) => endpoints ?? [])
    .some(({ targetRef, conditions }) => targetRef?.uid === pod.metadata.uid && conditions?.ready !== false)
}
