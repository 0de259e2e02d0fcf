/** Evaluates the conditions of `depends_on` for the current version of a service. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../../../crds/kubernetes/well-known-keys.ts'
import { specOf } from '../../../../lib/history/content.ts'
import { isActive, isPodAvailable } from '../../../../lib/workloads/pod-state.ts'
import { resultOf } from '../../objects/atomic/targets.ts'
import type { DependencyCondition } from '../schema.ts'
import { CONFIG_HASH, readConfigHash } from './config-hash.ts'
import type { Observed } from './namespace-watch.ts'

export type ConditionState = 'met' | 'pending' | 'failed'

/** `workload` is the stored object. A running Job counts as healthy, and so does a completed one. */
export function evaluateCondition(
  workload: ApiObject,
  condition: DependencyCondition,
  observed: Observed,
): ConditionState {
  const result = resultOf(observed.jobs.find(({ metadata }) => metadata.uid === workload.metadata.uid))
  if (result !== undefined) return result.isComplete || condition === 'service_started' ? 'met' : 'failed'
  if (condition === 'service_completed_successfully') return 'pending'
  const satisfies = condition === 'service_healthy' ? isPodAvailable : hasStarted
  const pods = listCurrentPods(workload, observed).filter((pod) => satisfies(pod) && resolves(workload, pod, observed))
  return pods.length >= Number(specOf(workload).replicas ?? 1) ? 'met' : 'pending'
}

/** The active pods of the workload's current template. */
export function listCurrentPods(workload: ApiObject, { pods }: Observed): Pod[] {
  const configHash = readConfigHash(workload)
  const isCurrent = ({ metadata }: Pod): boolean =>
    workload.kind === 'Job'
      ? controllerOf(metadata)?.uid === workload.metadata.uid
      : metadata.annotations?.[CONFIG_HASH] === configHash
  return pods.filter((pod) => isCurrent(pod) && isActive(pod))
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
