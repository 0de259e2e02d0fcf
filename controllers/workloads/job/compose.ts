/** The rules by which the Job of a Compose service differs from others: only a container's own exit counts. Pure. */

import { RESTART_POLICY, START_EXITED } from '../../../crds/keys/workloads.ts'
import { isServiceObject } from '../../../crds/kubernetes/compose-labels.ts'
import { listAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { hasExitedByItself, isInterruption } from '../../../lib/domain/workloads/exits.ts'
import { isTracked } from './tracking-finalizer.ts'

/** The pod has no result, whatever its exit code, and is replaced without a backoff. */
export function wasInterrupted(pod: Readonly<Pod>): boolean {
  if (!isServiceObject(pod) || hasExitedByItself(pod)) return false
  return pod.metadata.deletionTimestamp !== undefined || findDisruptionTarget(pod.status) !== undefined
}

/** A failed pod is neither replaced nor stops the others, and the Job fails once all have exited. */
export function hasIndependentPods(job: Readonly<Job>): boolean {
  return isServiceObject(job) && job.spec.backoffLimit === 0
}

/** False if the agent limits the retries, or if the latest restart was no retry. */
export function areRestartsRetries(pod: Readonly<Pod>): boolean {
  if (pod.metadata.annotations?.[RESTART_POLICY] !== undefined) return false
  const containers = isServiceObject(pod) ? (pod.status?.containerStatuses ?? []) : []
  return !containers.some(({ lastState }) => isInterruption(lastState?.terminated?.reason))
}

export interface Rerun {
  readonly pods: readonly Readonly<Pod>[]
  /** The Job's status without their results. */
  readonly status: NonNullable<Job['status']>
}

/** Takes back the exits that `START_EXITED` names. The others are counted anew, so that a repetition changes nothing. */
export function planRerun(job: Readonly<Job>, pods: readonly Readonly<Pod>[]): Rerun | undefined {
  const requested = isServiceObject(job) ? listAnnotation(job, START_EXITED) : []
  const exited = pods.filter((pod) => hasExitedByItself(pod) && !pod.metadata.deletionTimestamp)
  const repeated = exited.filter(({ metadata }) => requested.includes(metadata.uid ?? ''))
  if (repeated.length === 0) return undefined
  const counted = exited.filter((pod) => !repeated.includes(pod) && !isTracked(pod))
  const succeeded = counted.filter(({ status }) => status?.phase === 'Succeeded').length
  const { conditions: _conditions, completionTime: _completionTime, ...rest } = job.status ?? {}
  return {
    pods: repeated,
    status: { ...rest, succeeded, failed: counted.length - succeeded, uncountedTerminatedPods: {} },
  }
}
