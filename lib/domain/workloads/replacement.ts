/** Lets the replacement of a pod start before the pod stops: in planned work, and after the loss of its machine. */

import { REPLACE_ANNOTATION } from '../../../crds/keys/workloads.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { findDisruptionTarget } from './disruption-target.ts'
import { controllerKind } from './owner-references.ts'
import { isActive, isOnLostMachine, readyForMs } from './pod-state.ts'

export function awaitsReplacement({ metadata }: Readonly<Pod>): boolean {
  return metadata.annotations?.[REPLACE_ANNOTATION] === 'true'
}

/**
 * How long an accepted eviction or a reboot on the host waits for a replacement. It must be shorter than the two minutes
 * for which a budget remembers an eviction.
 */
export const REPLACEMENT_WAIT_MS = 60_000

/** The Eviction API has accepted the replica's eviction, and has left its deletion to the controllers. */
export function isEvictionPending(pod: Readonly<Pod>): boolean {
  return findDisruptionTarget(pod.status)?.reason === 'EvictionByEvictionAPI' && isActive(pod) && isReplica(pod)
}

export function isEvictionOverdue(pod: Readonly<Pod>, now: Date): boolean {
  const acceptedMs = Date.parse(findDisruptionTarget(pod.status)?.lastTransitionTime ?? '')
  return isEvictionPending(pod) && now.getTime() - acceptedMs >= REPLACEMENT_WAIT_MS
}

/** Time for every proxy to learn of a new endpoint, and for a program without a probe to open its port. */
const WARM_UP_MS = { withProbe: 3_000, withoutProbe: 10_000 }

/** How much longer a ready pod must run before a drain stops the last other replica. 0 if it need not wait. */
export function remainingWarmUpMs(pod: Readonly<Pod>, nowMs: number): number {
  const hasProbe = pod.spec.containers?.some(({ readinessProbe, startupProbe }) => readinessProbe ?? startupProbe)
  const remainingMs = (hasProbe ? WARM_UP_MS.withProbe : WARM_UP_MS.withoutProbe) - readyForMs(pod, nowMs)
  return remainingMs > 0 ? remainingMs : 0
}

/** The pod is one of several that are interchangeable. */
export function isReplica(pod: Readonly<Pod>): boolean {
  const kind = controllerKind(pod)
  return kind === 'ReplicaSet' || kind === 'ReplicationController'
}

/**
 * The replica was evicted from a lost or isolated machine but not deleted, so that it can serve again if the machine
 * returns. Its controller replaces it, and deletes it when the replacement is available.
 */
export function isDisplaced(pod: Readonly<Pod>): boolean {
  return findDisruptionTarget(pod.status)?.reason === 'DeletionByTaintManager' && isActive(pod) && isReplica(pod)
}

/** The machine of a displaced pod is still lost. Like a terminating pod, it must not delay its replacement. */
export function isAbandoned(pod: Readonly<Pod>): boolean {
  return isOnLostMachine(pod) && isDisplaced(pod)
}

/** The pod's workload no longer counts it, although its containers may still run. */
export function isDeletedOrAbandoned(pod: Readonly<Pod>): boolean {
  return pod.metadata.deletionTimestamp !== undefined || isAbandoned(pod)
}

/** The pod is active, and its workload still counts it. */
export function isCountedAsActive(pod: Readonly<Pod>): boolean {
  return isActive(pod) && !isAbandoned(pod)
}
