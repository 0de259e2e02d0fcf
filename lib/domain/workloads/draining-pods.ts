/**
 * Classifies the pods of a draining machine. Pods with a controller are evicted and recreated elsewhere. DaemonSet and
 * static pods stay, as do pods that would be lost, or lose the data of an image's `VOLUME`. Pure.
 */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { findUnmountedData } from './container-files.ts'
import { controllerKind } from './owner-references.ts'
import { isActive, isTerminal } from './pod-state.ts'

export interface DrainPods {
  /** Still to be evicted. */
  readonly toEvict: readonly Readonly<Pod>[]
  /** Evicted and terminating. */
  readonly terminating: readonly Readonly<Pod>[]
  /** The pods that a drain does not evict. */
  readonly staying: readonly { readonly name: string; readonly reason: string }[]
  /** Pods whose eviction was refused, with the reason. */
  readonly blocked: readonly string[]
  /** The number of static pods. */
  readonly mirrorPodCount: number
}

export function classifyPods(
  machine: string,
  pods: readonly Readonly<Pod>[],
  refused: ReadonlyMap<string, string> = new Map(),
): DrainPods {
  const all = pods.filter(
    (pod) => pod.spec.nodeName === machine && !isTerminal(pod) && controllerKind(pod) !== 'DaemonSet',
  )
  const here = all.filter((pod) => !isMirror(pod))
  const active = here.filter(isActive).toSorted((one, other) => (podName(one) < podName(other) ? -1 : 1))
  const toEvict = active.filter((pod) => findReasonToStay(pod) === undefined)
  return {
    toEvict,
    blocked: toEvict.map(podName).flatMap((name) => (refused.has(name) ? `${name} (${refused.get(name)})` : [])),
    terminating: here.filter((pod) => !isActive(pod)),
    staying: active.flatMap((pod) => {
      const reason = findReasonToStay(pod)
      return reason === undefined ? [] : { name: podName(pod), reason }
    }),
    mirrorPodCount: all.length - here.length,
  }
}

function findReasonToStay(pod: Readonly<Pod>): string | undefined {
  if (controllerKind(pod) === undefined) return 'no controller would recreate it'
  return findUnmountedData(pod) && "a move would lose the data in its image's VOLUME"
}

/** The name used by the scheduler and in `machineOf`. */
export function podName({ metadata }: Readonly<Pod>): string {
  return `pod/${metadata.namespace}/${metadata.name}`
}
