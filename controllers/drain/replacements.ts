/**
 * Starts the replacement of a pod that is about to stop without a drain: its eviction was accepted, or its machine was
 * rebooted on the host. Unlike a drain, neither waits for longer than `REPLACEMENT_WAIT_MS`. Pure.
 */
import { isServiceObject } from '../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isDraining } from '../../crds/machine/drain.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { hasAnnouncedReboot } from '../../lib/domain/machines/state.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement, isEvictionOverdue, isEvictionPending } from '../../lib/domain/workloads/replacement.ts'

export interface ObservedPods {
  readonly machines: readonly Readonly<Machine>[]
  readonly pods?: readonly Readonly<Pod>[]
  /** Whether the pod would start first if its budget allowed a disruption. */
  readonly canStartFirst: (pod: Readonly<Pod>) => boolean
  /** Whether another machine would accept the pod. */
  readonly hasDestination: (pod: Readonly<Pod>) => boolean
  readonly now: Date
}

export type PodAction =
  /** Evicts the first `maxEvictions` pods that their budgets allow. */
  | {
      readonly do: 'evict'
      readonly pods: readonly Readonly<Pod>[]
      readonly maxEvictions: number
      readonly machine: string
      readonly reason: string
    }
  /** Requests a replacement beside the pod, or cancels that. */
  | { readonly do: 'replace' | 'keep'; readonly pod: Readonly<Pod>; readonly reason: string }

export function planReplacements(observed: ObservedPods): PodAction[] {
  const machines = new Map(observed.machines.map((machine) => [machine.metadata.name, machine]))
  return (observed.pods ?? []).filter(isActive).flatMap((pod) => {
    const machine = machines.get(pod.spec.nodeName ?? '')
    return machine === undefined ? [] : planPod(pod, machine, observed)
  })
}

function planPod(pod: Readonly<Pod>, machine: Readonly<Machine>, observed: ObservedPods): PodAction[] {
  const { canStartFirst, hasDestination, now } = observed
  const { name } = machine.metadata
  const isMarked = awaitsReplacement(pod)
  const evict = (reason: string): PodAction[] => [{ do: 'evict', pods: [pod], maxEvictions: 1, machine: name, reason }]
  if (isEvictionPending(pod)) {
    if (isEvictionOverdue(pod, now)) return evict('its replacement was not ready in time')
    if (!canStartFirst(pod)) return evict('no replacement can start first')
    return isMarked ? [] : [{ do: 'replace', pod, reason: `it was evicted from ${name}` }]
  }
  if (isDraining(machine)) return []
  if (hasAnnouncedReboot(machine)) {
    // A Compose service keeps its files through a reboot, but would lose them in a move.
    const isDue = !isMarked && !isServiceObject(pod) && canStartFirst(pod) && hasDestination(pod)
    return isDue ? [{ do: 'replace', pod, reason: `${name} is rebooting` }] : []
  }
  // A replacement that never becomes ready would otherwise outlive its cause.
  return isMarked ? [{ do: 'keep', pod, reason: 'the machine is neither draining nor rebooting' }] : []
}
