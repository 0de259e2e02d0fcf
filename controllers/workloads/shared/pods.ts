/** Pod helpers for workload controllers: ownership, creation from a template, availability and deletion order. Pure. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Selector } from '../../../crds/kind/label-selector.ts'
import { Pod, type ReplicaSet } from '../../../crds/kubernetes/index.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { isPodAvailable, isReady, readyForMs } from '../../../lib/domain/workloads/pod-state.ts'
import { type FindMachine, isPodCutOff } from '../../../lib/domain/workloads/reachability.ts'
import { bySelector, type Ownership, type Source } from './dependents.ts'
import { shortestDelay } from './values.ts'

export type PodTemplate = NonNullable<ReplicaSet['spec']['template']>

/** Ownership of the pods that a selector matches. `only` narrows it further. */
export function ownPods<Owner>(
  source: Source<Pod>,
  selectorOf: (owner: Readonly<Owner>) => Selector | undefined,
  only: Partial<Pick<Ownership<Owner, Pod>, 'adopts' | 'retains'>> = {},
): Ownership<Owner, Pod> {
  const { candidates, adopts, retains } = bySelector(selectorOf)
  return {
    kind: Pod,
    source,
    candidates,
    adopts: (owner, pod) => adopts(owner, pod) && (only.adopts?.(owner, pod) ?? true),
    retains: (owner, pod) => retains(owner, pod) && (only.retains?.(owner, pod) ?? true),
    eventNoun: 'pod:',
  }
}

interface MinReady {
  readonly minReadySeconds?: number | undefined
}

/** The pod has been available for `minReadySeconds`. */
export function isAvailableFor(
  pod: Readonly<Pod> | undefined,
  { minReadySeconds = 0 }: MinReady,
  nowMs: number,
): boolean {
  if (pod === undefined || !isPodAvailable(pod)) return false
  return minReadySeconds === 0 || readyForMs(pod, nowMs) >= minReadySeconds * 1_000
}

/** Returns the time until the next ready pod becomes available, or undefined if none is waiting. */
export function untilNextAvailableMs(
  pods: readonly Readonly<Pod>[],
  { minReadySeconds = 0 }: MinReady,
  nowMs: number,
): number | undefined {
  return shortestDelay(pods.filter(isReady).map((pod) => minReadySeconds * 1_000 - readyForMs(pod, nowMs)))
}

/** Returns when the last container of a terminal pod exited, or else when the pod became unready. */
export function finishedAt({ metadata, status }: Readonly<Pod>): number {
  const exits = (status?.containerStatuses ?? []).map(
    ({ state }) => Date.parse(state?.terminated?.finishedAt ?? '') || 0,
  )
  const unready = status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime
  return Math.max(0, ...exits) || Date.parse(unready ?? metadata.creationTimestamp ?? '') || 0
}

export function podFromTemplate(owner: Readonly<ApiObject>, template: PodTemplate): Draft<typeof Pod> {
  const { labels, annotations, finalizers } = template.metadata ?? {}
  const name = `${owner.metadata.name.slice(0, 57)}-`
  return {
    metadata: {
      generateName: name,
      ...(labels && { labels }),
      ...(annotations && { annotations }),
      ...(finalizers && { finalizers }),
      ownerReferences: [ownerReference(owner)],
    },
    spec: template.spec as Pod['spec'],
  }
}

/**
 * Sorts pods in Kubernetes' scale-down order: unscheduled, pending, unready, cheap, crowded and young pods first.
 * Pods on isolated machines follow the unready ones.
 */
export function sortForDeletion(pods: readonly Readonly<Pod>[], findMachine?: FindMachine): Readonly<Pod>[] {
  const onMachine = new Map<string, number>()
  for (const { spec } of pods) onMachine.set(spec.nodeName ?? '', (onMachine.get(spec.nodeName ?? '') ?? 0) + 1)
  const rank = (pod: Readonly<Pod>): number[] => [
    pod.spec.nodeName ? 1 : 0,
    ['Pending', 'Unknown', 'Running'].indexOf(pod.status?.phase ?? 'Pending'),
    isReady(pod) ? 1 : 0,
    findMachine && isPodCutOff(pod, findMachine) ? 0 : 1,
    Number(pod.metadata.annotations?.['controller.kubernetes.io/pod-deletion-cost'] ?? 0),
    -(onMachine.get(pod.spec.nodeName ?? '') ?? 0),
    -readySince(pod),
    -restarts(pod),
    -Date.parse(pod.metadata.creationTimestamp ?? ''),
  ]
  return pods
    .map((pod) => ({ pod, rank: rank(pod) }))
    .toSorted((one, other) => compare(one.rank, other.rank))
    .map(({ pod }) => pod)
}

function compare(one: readonly number[], other: readonly number[]): number {
  const at = one.findIndex((value, index) => value !== other[index])
  return at === -1 ? 0 : (one[at] ?? 0) - (other[at] ?? 0)
}

function readySince({ status }: Readonly<Pod>): number {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')
  return Date.parse(ready?.lastTransitionTime ?? '') || 0
}

function restarts({ status }: Readonly<Pod>): number {
  return Math.max(0, ...(status?.containerStatuses ?? []).map(({ restartCount }) => restartCount))
}
