/** Moves the only container of a Compose service with `order: start-first` as an update would replace it. Pure. */
import { controllerOf } from '../../crds/kind/owners.ts'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { Deployment, type Pod, ReplicaSet } from '../../crds/kubernetes/index.ts'
import type { BudgetContext } from '../../lib/workloads/disruption.ts'
import { isActive, isPodAvailable, isUnschedulable } from '../../lib/workloads/pod-state.ts'
import { REPLICA_FAILURE } from '../workloads/replica-set/plan.ts'
import type { FindReplicas } from './last-replica.ts'

export const AWAITS_REPLACEMENT = 'it is the last available replica, and its replacement is not ready yet'

/** False while the ReplicaSet cannot create another pod, for example because of a quota. */
export function canStartFirst(pod: Readonly<Pod>, find: BudgetContext['find']): boolean {
  if (!isComposeObject(pod)) return false
  const set = find(ReplicaSet, controllerOf(pod.metadata)?.name ?? '') as ReplicaSet | undefined
  if (set === undefined || set.status?.conditions?.some(({ type }) => type === REPLICA_FAILURE)) return false
  const deployment = find(Deployment, controllerOf(set.metadata)?.name ?? '') as Deployment | undefined
  return deployment?.spec.strategy?.rollingUpdate?.maxUnavailable === 0
}

/** Such a pod is not evicted, but deleted by its ReplicaSet. False once it is known that no machine has room. */
export function needsReplacementFirst(pod: Readonly<Pod>, findReplicas: FindReplicas): boolean {
  const replicas = isPodAvailable(pod) ? findReplicas(pod) : undefined
  if (!replicas?.canStartFirst || replicas.desired > 1) return false
  return !replicas.pods.filter(isActive).some(isUnschedulable)
}
