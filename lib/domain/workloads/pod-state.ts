/** A pod's machine, phase and readiness. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../../crds/kubernetes/pod/status.ts'

/** The reason of a pod's Ready condition if its containers have stopped, and its machine cannot start them. */
export const CONTAINERS_LOST = 'ContainersLost'

/** Returns '' for an unscheduled pod. A grouping function for `inGroup`. */
export function machineOfPod({ spec }: Readonly<Pod>): string {
  return spec.nodeName ?? ''
}

/** The pod has succeeded or failed, and its containers will not restart. */
export function isTerminal({ status }: Readonly<Pod>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed'
}

/** The pod is neither terminal nor being deleted. */
export function isActive(pod: Readonly<Pod>): boolean {
  return !pod.metadata.deletionTimestamp && !isTerminal(pod)
}

/** The Ready condition alone, which a terminating pod may still have. Operations use `isPodAvailable`. */
export function isReady({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, status: value }) => type === 'Ready' && value === 'True') ?? false
}

/** The pod's machine has stopped reporting, so its containers may or may not run. */
export function isOnLostMachine({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, reason }) => type === 'Ready' && reason === 'NodeLost') ?? false
}

/** The agent cannot manage the pod's containers, but knows that they do not run. */
export function hasLostContainers({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, reason }) => type === 'Ready' && reason === CONTAINERS_LOST) ?? false
}

/**
 * The definition of an available pod, for every operation that disrupts pods or waits for them: it is ready, and
 * neither terminal nor being deleted. On a lost machine, Ready is False. Rollouts also wait for `minReadySeconds`.
 */
export function isPodAvailable(pod: Readonly<Pod>): boolean {
  return isActive(pod) && isReady(pod)
}

/** The condition in which a scheduler reports that it has found no machine. A gated pod has not reached one yet. */
export function schedulingRefusal({ status }: Readonly<Pod>): PodCondition | undefined {
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled')
  return scheduled?.status === 'False' && scheduled.reason !== 'SchedulingGated' ? scheduled : undefined
}

/** The scheduler has found no machine for the pod. */
export function isUnschedulable(pod: Readonly<Pod>): boolean {
  return !pod.spec.nodeName && schedulingRefusal(pod) !== undefined
}

/** Returns how long the pod has been ready, or -1 if it is not ready. */
export function readyForMs({ status }: Readonly<Pod>, nowMs: number): number {
  const ready = status?.conditions?.find(({ type, status: value }) => type === 'Ready' && value === 'True')
  return ready === undefined ? -1 : Math.max(0, nowMs - Date.parse(ready.lastTransitionTime ?? ''))
}

type ContainerPort = NonNullable<Pod['spec']['containers'][number]['ports']>[number]

/** The ports that a Service can select by name: those of the containers, then those of the sidecars. */
export function servingPorts({ spec: { containers, initContainers = [] } }: Readonly<Pod>): ContainerPort[] {
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always')
  return [...containers, ...sidecars].flatMap(({ ports = [] }) => ports)
}
