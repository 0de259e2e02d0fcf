/** Enforces the machine's pod limit. The scheduler does too, but `spec.nodeName` bypasses it. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { uidOf } from '../bound-objects.ts'

/** The kubelet's default. */
export const MAX_PODS = 110

const POD_LIMIT_MESSAGE = `Node didn't have enough resource: pods, requested: 1, used: ${MAX_PODS}, capacity: ${MAX_PODS}`

/** The pods that arrived when the machine was full. An admitted pod stays admitted. Pure. */
export function podsOverLimit(pods: readonly Readonly<Pod>[]): readonly Readonly<Pod>[] {
  const active = pods.filter(({ metadata, status }) => !metadata.deletionTimestamp && !hasEnded(status))
  if (active.length <= MAX_PODS) return []
  const accepted = active.filter(isAccepted)
  const others = active.filter((pod) => !isAccepted(pod)).toSorted(byAge)
  return others.slice(Math.max(0, MAX_PODS - accepted.length))
}

export function podLimitRejection({ status }: Readonly<Pod>): PodStatus {
  return { ...status, phase: 'Failed', reason: 'OutOfpods', message: `Pod was rejected: ${POD_LIMIT_MESSAGE}` }
}

const hasEnded = (status: PodStatus | undefined) => status?.phase === 'Succeeded' || status?.phase === 'Failed'

/** The agent sets `startTime` when it admits a pod. */
const isAccepted = ({ status }: Readonly<Pod>) => status?.startTime !== undefined

function byAge(one: Readonly<Pod>, other: Readonly<Pod>): number {
  const key = (pod: Readonly<Pod>) => `${pod.metadata.creationTimestamp} ${uidOf(pod)}`
  return key(one) < key(other) ? -1 : 1
}
