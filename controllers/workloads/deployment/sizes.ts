/** The inputs of a Deployment's plan, and its replica limits. Pure. */
import type { Deployment, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { scaleIntOrPercent } from '../shared/values.ts'

export interface Observed {
  readonly deployment: Readonly<Deployment>
  /** The ReplicaSets that it controls. */
  readonly sets: readonly Readonly<ReplicaSet>[]
  /** Counts the non-terminal pods of a ReplicaSet, including terminating ones. */
  readonly remainingPods: (set: Readonly<ReplicaSet>) => number
  /** Counts the ready pods of a ReplicaSet that are on isolated machines. */
  readonly cutOffPods?: (set: Readonly<ReplicaSet>) => number
  readonly nowMs: number
}

export function replicasOf({ spec }: Readonly<ReplicaSet>): number {
  return spec.replicas ?? 1
}

/** Resolves `replicas`, `maxSurge` and `maxUnavailable` to numbers of pods. */
export function limitsOf({ spec }: Readonly<Deployment>): Record<'desired' | 'surge' | 'unavailable', number> {
  const desired = spec.replicas ?? 1
  const { type, rollingUpdate: { maxSurge = 0, maxUnavailable = 0 } = {} } = spec.strategy ?? {}
  if (type === 'Recreate') return { desired, surge: 0, unavailable: desired }
  const surge = scaleIntOrPercent(maxSurge, desired, Math.ceil)
  const unavailable = Math.min(desired, scaleIntOrPercent(maxUnavailable, desired, Math.floor))
  // If both round to zero, the rollout could never make progress.
  return { desired, surge, unavailable: surge === 0 && unavailable === 0 ? 1 : unavailable }
}
