/** Asks the server whether the pods of planned workloads would be admitted and scheduled. Nothing is written. */
import type { ApiObject } from '../../../crds/kind/kind.ts'

export function rolloutReviewPath(namespace: string): string {
  return `/flotilla.dev/namespaces/${namespace}/rollout-review`
}

type Labels = Readonly<Record<string, string>>

export interface Rollout {
  /** A Deployment, StatefulSet or Job, as it would be written. */
  readonly workload: ApiObject
  /** Selects its existing pods, also those of a workload that it replaces. Pods without a controller are ignored. */
  readonly podLabels: Labels
  /** The existing pods are replaced according to the workload's strategy, are all deleted first, or are kept. */
  readonly mode: 'update' | 'recreate' | 'scale'
  /** The names of the workloads whose rollouts finish before this one starts. */
  readonly after?: readonly string[]
  /** Its pods exit before the rollout counts as finished. */
  readonly completes?: boolean
}

export interface RolloutQuery {
  readonly rollouts: readonly Rollout[]
  /** The PersistentVolumeClaims that are created first. */
  readonly claims?: readonly ApiObject[]
  /** Each selects pods that are deleted first. */
  readonly removed?: readonly Labels[]
}

export interface RolloutProblem {
  readonly cause: 'Admission' | 'Quota' | 'Unschedulable'
  readonly message: string
  /** The strategy keeps an existing pod whose quota or place the new one needs. */
  readonly isSurge?: boolean
}

export interface RolloutVerdict {
  /** The workload's name. */
  readonly name: string
  /** The machines on which a new pod may start, beginning with those that the scheduler would choose. */
  readonly machines: readonly string[]
  readonly problem?: RolloutProblem | undefined
}

export interface RolloutReview {
  /** In the order of the query. */
  readonly verdicts: readonly RolloutVerdict[]
}
