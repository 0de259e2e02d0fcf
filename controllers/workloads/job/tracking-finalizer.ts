/** The finalizer that keeps a pod until its Job has counted it. Pure. */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'

export const TRACKING_FINALIZER = 'batch.kubernetes.io/job-tracking'

export function isTracked({ metadata }: Readonly<Pod>): boolean {
  return metadata.finalizers?.includes(TRACKING_FINALIZER) ?? false
}

/** Returns the merge patch that removes the finalizer from this version of the pod. */
export function removeTrackingFinalizer({ metadata: { uid, resourceVersion, finalizers = [] } }: Readonly<Pod>) {
  return { metadata: { uid, resourceVersion, finalizers: finalizers.filter((each) => each !== TRACKING_FINALIZER) } }
}

/** Adds the finalizer to an adopted pod. A terminal pod is left untracked once the Job has started, as it may have been counted. */
export function trackAdoptedPod({ status }: Readonly<Job>, pod: Readonly<Pod>): { finalizers?: string[] } {
  if (isTracked(pod) || (isTerminal(pod) && status?.startTime)) return {}
  return { finalizers: [...(pod.metadata.finalizers ?? []), TRACKING_FINALIZER] }
}
