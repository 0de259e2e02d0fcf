/**
 * Pods of a machine that is drained: they are evicted, within their budgets, and what made them makes others elsewhere.
 * Those of DaemonSets and of its own files belong to the machine; one that nobody made would be lost, so it stays. Pure.
 */
import type { Pod } from '../../crds/core/index.ts'
import { isMirror } from '../../crds/mirror.ts'
import { controllerKind } from '../owner-references.ts'
import { isActive, isTerminal } from '../pod-state.ts'

export interface PodsOn {
  /** Still to be evicted. */
  readonly leaving: readonly Readonly<Pod>[]
  /** Evicted, and ending. */
  readonly ending: readonly Readonly<Pod>[]
  /** Names of those that nobody would make anew. */
  readonly staying: readonly string[]
  /** Those that are leaving and may not yet, and why. */
  readonly held: readonly string[]
  /** How many the machine runs from its own files. */
  readonly mirrors: number
}

export function podsOn(
  machine: string,
  pods: readonly Readonly<Pod>[],
  refused: ReadonlyMap<string, string> = new Map(),
): PodsOn {
  const all = pods.filter(
    (pod) => pod.spec.nodeName === machine && !isTerminal(pod) && controllerKind(pod) !== 'DaemonSet',
  )
  const here = all.filter((pod) => !isMirror(pod))
  const active = here.filter(isActive).toSorted((one, other) => (podName(one) < podName(other) ? -1 : 1))
  const leaving = active.filter((pod) => controllerKind(pod) !== undefined)
  return {
    leaving,
    held: leaving.map(podName).flatMap((name) => (refused.has(name) ? `${name} (${refused.get(name)})` : [])),
    ending: here.filter((pod) => !isActive(pod)),
    staying: active.filter((pod) => controllerKind(pod) === undefined).map(podName),
    mirrors: all.length - here.length,
  }
}

/** As the scheduler and `machineOf` call it. */
export function podName({ metadata }: Readonly<Pod>): string {
  return `pod/${metadata.namespace}/${metadata.name}`
}
