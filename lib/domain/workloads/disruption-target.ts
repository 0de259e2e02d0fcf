/**
 * The DisruptionTarget condition marks a pod that is terminated through no fault of its own, so that a Job's
 * podFailurePolicy can ignore it. The Eviction API, the controllers and the agent all set it through this module. Pure.
 */
import type { PodCondition, PodStatus } from '../../../crds/kubernetes/pod/status.ts'
import { formatTime } from '../../time/format.ts'

const DISRUPTION_TARGET = 'DisruptionTarget'

export interface Disruption {
  /** Kubernetes' reasons, and one for restores, which it does not have. */
  readonly reason:
    | 'EvictionByEvictionAPI'
    | 'PreemptionByScheduler'
    | 'DeletionByTaintManager'
    | 'DeletionByPodGC'
    | 'TerminationByKubelet'
    | 'DeletionByVolumeReplacement'
  readonly message: string
}

/** Returns the condition only while it is True. */
export function findDisruptionTarget(status: PodStatus | undefined): PodCondition | undefined {
  return status?.conditions?.find((condition) => condition.type === DISRUPTION_TARGET && condition.status === 'True')
}

export function withDisruptionTarget(status: PodStatus | undefined, disruption: Disruption, now: Date): PodStatus {
  const lastTransitionTime = findDisruptionTarget(status)?.lastTransitionTime ?? formatTime(now)
  return withCondition(status, { type: DISRUPTION_TARGET, status: 'True', ...disruption, lastTransitionTime })
}

/** Sets the condition to False. */
export function clearDisruptionTarget(status: PodStatus | undefined, now: Date): PodStatus {
  return withCondition(status, { type: DISRUPTION_TARGET, status: 'False', lastTransitionTime: formatTime(now) })
}

function withCondition(status: PodStatus | undefined, condition: PodCondition): PodStatus {
  const others = (status?.conditions ?? []).filter(({ type }) => type !== condition.type)
  return { ...status, conditions: [...others, condition] }
}
