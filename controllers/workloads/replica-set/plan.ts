/** What a ReplicaSet (or a ReplicationController) does about its pods. Pure. */
import type { Pod, ReplicaSet, ReplicationController } from '../../../crds/core/index.ts'
import type { Selector } from '../../../crds/label-selector.ts'
import { isActive, isReady, readyForMs } from '../../pod-state.ts'
import { claim, leastUsefulFirst } from '../shared/pods.ts'

export type PodSet = ReplicaSet | ReplicationController
type Status = NonNullable<ReplicaSet['status']>

export type Action =
  | { readonly do: 'create' }
  | { readonly do: 'delete' | 'adopt' | 'release'; readonly pod: Readonly<Pod> }
  | { readonly do: 'report'; readonly status: Status }

export interface Plan {
  readonly actions: readonly Action[]
  /** A pod is ready then for as long as it takes to count. */
  readonly againAfterMs?: number
}

export function plan(set: Readonly<PodSet>, pods: readonly Readonly<Pod>[], nowMs: number): Plan {
  const { own, adopt, release } = claim(set, selectorOf(set), pods)
  const active = [...own, ...adopt].filter(isActive)
  const { replicas: wanted = 1, minReadySeconds = 0 } = set.spec
  const missing = set.metadata.deletionTimestamp ? 0 : wanted - active.length
  const surplus = missing < 0 ? leastUsefulFirst(active).slice(0, -missing) : []
  const availableAfterMs = minReadySeconds * 1_000
  const status = statusOf(set, active, availableAfterMs, nowMs)
  const soon = active
    .map((pod) => readyForMs(pod, nowMs))
    .filter((ms) => ms >= 0 && ms < availableAfterMs)
    .map((ms) => availableAfterMs - ms)
  return {
    actions: [
      ...adopt.map((pod) => ({ do: 'adopt', pod }) as const),
      ...release.map((pod) => ({ do: 'release', pod }) as const),
      ...surplus.map((pod) => ({ do: 'delete', pod }) as const),
      ...Array.from({ length: Math.max(0, missing) }, () => ({ do: 'create' }) as const),
      ...(isTold(set, status) ? [] : [{ do: 'report', status } as const]),
    ],
    ...(soon.length > 0 && { againAfterMs: Math.min(...soon) }),
  }
}

/** The older kind has plain labels. */
export function selectorOf({ spec }: Readonly<PodSet>): Selector {
  const selector = spec.selector ?? {}
  const isPlain = Object.values(selector).every((value) => typeof value === 'string')
  return isPlain ? { matchLabels: selector as Record<string, string> } : (selector as Selector)
}

function statusOf(
  set: Readonly<PodSet>,
  active: readonly Readonly<Pod>[],
  availableAfterMs: number,
  nowMs: number,
): Status {
  const labels = Object.entries(set.spec.template?.metadata?.labels ?? {})
  return {
    ...set.status,
    replicas: active.length,
    fullyLabeledReplicas: active.filter(({ metadata }) =>
      labels.every(([name, value]) => metadata.labels?.[name] === value),
    ).length,
    readyReplicas: active.filter(isReady).length,
    availableReplicas: active.filter((pod) => isReady(pod) && readyForMs(pod, nowMs) >= availableAfterMs).length,
    observedGeneration: set.metadata.generation ?? 0,
  }
}

function isTold({ status = {} }: Readonly<PodSet>, next: Status): boolean {
  return Object.entries(next).every(([field, value]) => status[field as keyof Status] === value)
}
