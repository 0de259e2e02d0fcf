/** Rejects a pod that bypassed the scheduler and asks for a host port that another pod holds, as the kubelet does. Pure. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'

/** These controllers would replace a rejected pod at once, without end. Their pods wait for the port instead. */
const REPLACING = ['ReplicaSet', 'ReplicationController']

/** The final status of `pod`, if it is new and one of `pods`, in order of arrival, has come first with its port. */
export function hostPortRejection(pod: Readonly<Pod>, pods: readonly Readonly<Pod>[]): PodStatus | undefined {
  const isReplaced = pod.metadata.ownerReferences?.some(
    ({ kind, controller }) => controller && REPLACING.includes(kind),
  )
  if (!isActive(pod) || pod.status?.startTime || isReplaced || isStaticUid(uidOf(pod))) return undefined
  // An earlier pod holds its ports before its status shows that it was accepted.
  const comesFirst = (other: Readonly<Pod>, at: number) =>
    isActive(other) && (other.status?.startTime !== undefined || at < pods.indexOf(pod))
  for (const port of hostPortsOf(pod)) {
    const conflicts = ({ hostPort, protocol, hostIP }: typeof port) =>
      hostPort === port.hostPort &&
      protocol === port.protocol &&
      (hostIP === port.hostIP || isAny(hostIP) || isAny(port.hostIP))
    if (!pods.some((other, at) => hostPortsOf(other).some(conflicts) && comesFirst(other, at))) continue
    const message = `Pod was rejected: host port ${port.hostPort}/${port.protocol} is in use by another pod on this machine`
    return { ...pod.status, phase: 'Failed', reason: 'NodePorts', message }
  }
  return undefined
}

export function hostPortsOf({ spec }: Readonly<Pod>) {
  return spec.containers.flatMap(({ ports = [] }) => ports).filter(({ hostPort }) => hostPort)
}

function isAny(address: string | undefined): boolean {
  return !address || address === '0.0.0.0' || address === '::'
}
