/** The other members of a claim's StatefulSet, and their health. Pure. */
import type { Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { type Membership, memberPodName } from '../../../crds/kubernetes/replicated-claims.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isMachineWritable } from '../machines/state.ts'
import { isPodAvailable, isUnschedulable } from './pod-state.ts'

export interface MemberLookups {
  readonly findPod: (namespace: string, name: string) => Readonly<Pod> | undefined
  readonly findMachine: (name: string) => Readonly<Machine> | undefined
}

export interface OtherMember {
  readonly name: string
  readonly ordinal: number
  readonly pod: Readonly<Pod> | undefined
  /** Whether its pod is ready on a healthy machine. */
  readonly isHealthy: boolean
}

/** Whether a required anti-affinity may be what keeps the pod from being scheduled. */
export function mayBeRepelled(pod: Readonly<Pod>): boolean {
  const required = pod.spec.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []
  return required.length > 0 && isUnschedulable(pod)
}

/** Empty for the claim of a member that was scaled away. */
export function listOtherOrdinals({ set, ordinal: own }: Membership): number[] {
  const { replicas = 1, ordinals } = set.spec as StatefulSet['spec']
  const all = Array.from({ length: replicas }, (_, index) => (ordinals?.start ?? 0) + index)
  return all.includes(own) ? all.filter((ordinal) => ordinal !== own) : []
}

export function listOtherMembers(member: Membership, lookups: MemberLookups): OtherMember[] {
  const { set } = member
  return listOtherOrdinals(member).map((ordinal) => {
    const name = memberPodName({ set, ordinal })
    const pod = lookups.findPod(set.metadata.namespace ?? '', name)
    const machine = lookups.findMachine(pod?.spec.nodeName ?? '')
    return { name, ordinal, pod, isHealthy: pod !== undefined && isPodAvailable(pod) && isMachineWritable(machine) }
  })
}
