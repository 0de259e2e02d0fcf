/** What a Deployment says of itself; `kubectl rollout status` reads nothing else. Pure. */
import type { Deployment, ReplicaSet } from '../../../crds/core/index.ts'
import { limitsOf, type Observed, replicasOf } from './sizes.ts'

type Status = NonNullable<Deployment['status']>
type Condition = NonNullable<Status['conditions']>[number]

export function statusOf(
  { deployment, sets, nowMs }: Observed,
  newest: Readonly<ReplicaSet> | undefined,
): { readonly status: Status; readonly againAfterMs?: number } {
  const sum = (count: (set: Readonly<ReplicaSet>) => number | undefined) =>
    sets.reduce((total, set) => total + (count(set) ?? 0), 0)
  const replicas = sum(({ status }) => status?.replicas)
  const availableReplicas = sum(({ status }) => status?.availableReplicas)
  const wanted = sum(replicasOf)
  const counts = {
    observedGeneration: deployment.metadata.generation ?? 0,
    replicas,
    updatedReplicas: newest?.status?.replicas ?? 0,
    readyReplicas: sum(({ status }) => status?.readyReplicas),
    availableReplicas,
    unavailableReplicas: Math.max(0, wanted - availableReplicas),
  }
  const now = new Date(nowMs).toISOString().replace(/\.\d+Z$/, 'Z')
  const progress = progressing(deployment, newest, counts, nowMs)
  const before = deployment.status?.conditions ?? []
  const hasMoved = isProgress(deployment.status ?? {}, counts)
  const conditions = [available(deployment, availableReplicas), progress.condition].map((condition) =>
    dated(condition, before, now, condition.type === 'Progressing' && hasMoved),
  )
  const others = before.filter(({ type }) => !conditions.some((condition) => condition.type === type))
  const { againAfterMs } = progress
  const status = { ...deployment.status, ...counts, conditions: [...conditions, ...others] }
  return againAfterMs === undefined ? { status } : { status, againAfterMs }
}

function available(deployment: Readonly<Deployment>, count: number): Condition {
  const { wanted, unavailable } = limitsOf(deployment)
  return count >= wanted - unavailable
    ? {
        ...{ type: 'Available', status: 'True', reason: 'MinimumReplicasAvailable' },
        message: 'Deployment has minimum availability.',
      }
    : {
        ...{ type: 'Available', status: 'False', reason: 'MinimumReplicasUnavailable' },
        message: 'Deployment does not have minimum availability.',
      }
}

type Counts = Pick<Status, 'replicas' | 'updatedReplicas' | 'readyReplicas' | 'availableReplicas'>

function progressing(
  { spec, status, metadata }: Readonly<Deployment>,
  newest: Readonly<ReplicaSet> | undefined,
  counts: Counts,
  nowMs: number,
): { readonly condition: Condition; readonly againAfterMs?: number } {
  const say = (holds: string, reason: string, message: string): Condition => ({
    ...{ type: 'Progressing', status: holds, reason, message },
  })
  const name = newest?.metadata.name
  const wanted = spec.replicas ?? 1
  const before = status?.conditions?.find(({ type }) => type === 'Progressing')
  if (spec.paused) return { condition: say('Unknown', 'DeploymentPaused', 'Deployment is paused') }
  const isComplete =
    newest !== undefined &&
    [counts.updatedReplicas, counts.replicas, counts.availableReplicas].every((count) => count === wanted)
  if (isComplete)
    return { condition: say('True', 'NewReplicaSetAvailable', `ReplicaSet "${name}" has successfully progressed.`) }
  if (newest === undefined)
    return { condition: say('True', 'NewReplicaSetCreated', `Created new replica set for "${metadata.name}"`) }
  const deadlineMs = (spec.progressDeadlineSeconds ?? 600) * 1_000
  const sinceMs = nowMs - Date.parse(before?.lastUpdateTime ?? new Date(nowMs).toISOString())
  // What was complete and is no more (a machine was lost, say) is no rollout that stands still.
  const wasRolling = before !== undefined && before.reason !== 'NewReplicaSetAvailable'
  if (wasRolling && !isProgress(status ?? {}, counts) && sinceMs >= deadlineMs)
    return { condition: say('False', 'ProgressDeadlineExceeded', `ReplicaSet "${name}" has timed out progressing.`) }
  return {
    condition:
      wasRolling || isProgress(status ?? {}, counts) || before === undefined
        ? say('True', 'ReplicaSetUpdated', `ReplicaSet "${name}" is progressing.`)
        : before,
    ...(wasRolling && { againAfterMs: Math.max(1_000, deadlineMs - sinceMs) }),
  }
}

function isProgress(before: Counts, now: Counts): boolean {
  const old = ({ replicas = 0, updatedReplicas = 0 }: Counts) => replicas - updatedReplicas
  return (
    (now.updatedReplicas ?? 0) > (before.updatedReplicas ?? 0) ||
    old(now) < old(before) ||
    (now.readyReplicas ?? 0) > (before.readyReplicas ?? 0) ||
    (now.availableReplicas ?? 0) > (before.availableReplicas ?? 0)
  )
}

function dated(condition: Condition, before: readonly Condition[], now: string, hasMoved: boolean): Condition {
  const last = before.find(({ type }) => type === condition.type)
  const isSame = last?.status === condition.status && last?.reason === condition.reason
  return {
    ...condition,
    lastUpdateTime: isSame && !hasMoved ? (last?.lastUpdateTime ?? now) : now,
    lastTransitionTime: last?.status === condition.status ? (last?.lastTransitionTime ?? now) : now,
  }
}
