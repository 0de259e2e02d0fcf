/** What all that makes pods has in common: which pods are its own, how one is made, and which is given up first. */
import type { Pod, ReplicaSet } from '../../../crds/core/index.ts'
import type { ApiObject } from '../../../crds/kind.ts'
import { type Selector, selects } from '../../../crds/label-selector.ts'
import type { Draft } from '../../../lib/client.ts'
import type { MutationCache } from '../../mutation-cache.ts'
import { controllerUid, ownerReference } from '../../owner-references.ts'
import { isActive, isReady } from '../../pod-state.ts'

export type PodTemplate = NonNullable<ReplicaSet['spec']['template']>

/** Whose it is: the uid of what made it, or one name for all of a namespace that are nobody's. */
export function familyOf({ metadata }: Readonly<Pod>): string {
  return controllerUid({ metadata } as ApiObject) ?? nobodysIn(metadata.namespace)
}

function nobodysIn(namespace = ''): string {
  return `nobody's in ${namespace}`
}

/** As the informer will show it after its deletion: it counts no more. */
export function asDeleted(pod: Readonly<Pod>, now: Date): Pod {
  const resourceVersion = String(BigInt(pod.metadata.resourceVersion ?? 0) + 1n)
  return { ...pod, metadata: { ...pod.metadata, resourceVersion, deletionTimestamp: now.toISOString() } }
}

export interface Claim {
  readonly own: readonly Readonly<Pod>[]
  /** Nobody's, but with our labels. */
  readonly adopt: readonly Readonly<Pod>[]
  /** Ours, but no longer with our labels: somebody wants to look at it in peace. */
  readonly release: readonly Readonly<Pod>[]
}

/** Its own pods, and those of its namespace that are nobody's; `newest` knows them by `familyOf`. */
export function nearOf({ metadata }: Readonly<ApiObject>, newest: MutationCache<Pod>): Readonly<Pod>[] {
  return [metadata.uid ?? '', nobodysIn(metadata.namespace)].flatMap(newest.childrenOf)
}

export function claim(owner: Readonly<ApiObject>, selector: Selector, pods: readonly Readonly<Pod>[]): Claim {
  const isFound = (pod: Readonly<Pod>) => selects(selector, pod.metadata.labels ?? {})
  const own = pods.filter((pod) => controllerUid(pod) === owner.metadata.uid)
  const isLeaving = Boolean(owner.metadata.deletionTimestamp)
  const orphans = pods.filter((pod) => controllerUid(pod) === undefined && isActive(pod) && isFound(pod))
  return {
    own: own.filter(isFound),
    adopt: isLeaving ? [] : orphans,
    release: own.filter((pod) => !isFound(pod) && !pod.metadata.deletionTimestamp),
  }
}

export function podFrom(owner: Readonly<ApiObject>, template: PodTemplate): Draft<typeof Pod> {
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

/** The order in which Kubernetes gives pods up: what is of least use goes first. */
export function leastUsefulFirst(pods: readonly Readonly<Pod>[]): Readonly<Pod>[] {
  const onMachine = new Map<string, number>()
  for (const { spec } of pods) onMachine.set(spec.nodeName ?? '', (onMachine.get(spec.nodeName ?? '') ?? 0) + 1)
  const rank = (pod: Readonly<Pod>): number[] => [
    pod.spec.nodeName ? 1 : 0,
    ['Pending', 'Unknown', 'Running'].indexOf(pod.status?.phase ?? 'Pending'),
    isReady(pod) ? 1 : 0,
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
