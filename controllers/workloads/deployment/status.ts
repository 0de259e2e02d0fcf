/** Computes a Deployment's status, which is all that `kubectl rollout status` reads. Pure. */
import type { Deployment, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { hasLostReplicas, REPLICA_FAILURE } from '../replica-set/plan.ts'
import { timestamp } from '../shared/values.ts'
import { limitsOf, type Observed, replicasOf } from './sizes.ts'

type Status = NonNullable<Deployment['status']>
type Condition = NonNullable<Status['conditions']>[number]
type Counts = Pick<Status, 'replicas' | 'updatedReplicas' | 'readyReplicas' | 'availableReplicas'>

const COMPLETE = 'NewReplicaSetAvailable'
const PROGRESSING = 'ReplicaSetUpdated'
const TIMED_OUT = 'ProgressDeadlineExceeded'

export function computeStatus(
  { deployment, sets, nowMs }: Observed,
  newSet: Readonly<ReplicaSet> | undefined,
): { readonly status: Status; readonly requeueAfterMs?: number } {
  const sum = (count: (set: Readonly<ReplicaSet>) => number | undefined) =>
    sets.reduce((total, set) => total + (count(set) ?? 0), 0)
  const availableReplicas = sum(({ status }) => status?.availableReplicas)
  const counts = {
    observedGeneration: deployment.metadata.generation ?? 0,
    replicas: sum(({ status }) => status?.replicas),
    updatedReplicas: newSet?.status?.replicas ?? 0,
    readyReplicas: sum(({ status }) => status?.readyReplicas),
    availableReplicas,
    unavailableReplicas: Math.max(0, sum(replicasOf) - availableReplicas),
  }
  const before = deployment.status?.conditions ?? []
  const hasProgressed = isProgress(deployment.status ?? {}, counts)
  const progress = withTimes(progressing(deployment, newSet, counts, nowMs), before, nowMs, hasProgressed)
  const failure = [...(newSet ? [newSet] : []), ...sets]
    .flatMap(({ status }) => status?.conditions ?? [])
    .find(({ type }) => type === REPLICA_FAILURE)
  const conditions = [
    withTimes(availability(deployment, availableReplicas), before, nowMs),
    progress,
    ...(failure ? [withTimes(failure, before, nowMs)] : []),
    ...before.filter(({ type }) => !['Available', 'Progressing', REPLICA_FAILURE].includes(type)),
  ]
  const status = { ...deployment.status, ...counts, conditions }
  if (progress.reason !== PROGRESSING) return { status }
  return { status, requeueAfterMs: Math.max(1_000, deadlineMs(deployment, progress) - nowMs) }
}

/** Whether `next` only reports the progress of a rollout: no result, no lost replica and no change of health. */
export function isIntermediate(stored: Status = {}, next: Status = {}): boolean {
  const find = ({ conditions }: Status, type: string): Condition | undefined =>
    conditions?.find((each) => each.type === type)
  const isUnchanged = (type: string, initial: string): boolean =>
    (find(stored, type)?.status ?? initial) === (find(next, type)?.status ?? initial)
  return (
    find(next, 'Progressing')?.reason === PROGRESSING &&
    isUnchanged('Progressing', 'True') &&
    isUnchanged('Available', 'False') &&
    isUnchanged(REPLICA_FAILURE, 'False') &&
    !hasLostReplicas(stored, next)
  )
}

function condition(type: string, status: string, reason: string, message: string): Condition {
  return { type, status, reason, message }
}

function availability(deployment: Readonly<Deployment>, available: number): Condition {
  const { desired, unavailable } = limitsOf(deployment)
  return available >= desired - unavailable
    ? condition('Available', 'True', 'MinimumReplicasAvailable', 'Deployment has minimum availability.')
    : condition('Available', 'False', 'MinimumReplicasUnavailable', 'Deployment does not have minimum availability.')
}

function progressing(
  deployment: Readonly<Deployment>,
  newSet: Readonly<ReplicaSet> | undefined,
  counts: Counts,
  nowMs: number,
): Condition {
  const { spec, status = {} } = deployment
  if (spec.paused) return condition('Progressing', 'Unknown', 'DeploymentPaused', 'Deployment is paused')
  // The status is stored after the plan's writes, so a missing ReplicaSet could not be created.
  if (newSet === undefined)
    return condition('Progressing', 'False', 'ReplicaSetCreateError', 'Failed to create the new replica set.')
  const subject = `ReplicaSet "${newSet.metadata.name}"`
  const desired = spec.replicas ?? 1
  if ([counts.updatedReplicas, counts.replicas, counts.availableReplicas].every((count) => count === desired))
    return condition('Progressing', 'True', COMPLETE, `${subject} has successfully progressed.`)
  const before = status.conditions?.find(({ type }) => type === 'Progressing')
  if (before?.message?.startsWith(subject) && !isProgress(status, counts)) {
    // Pods that are lost after a completed rollout do not start the progress deadline.
    if (before.reason === COMPLETE || before.reason === TIMED_OUT) return before
    if (nowMs >= deadlineMs(deployment, before))
      return condition('Progressing', 'False', TIMED_OUT, `${subject} has timed out progressing.`)
  }
  return condition('Progressing', 'True', PROGRESSING, `${subject} is progressing.`)
}

function deadlineMs({ spec }: Readonly<Deployment>, { lastUpdateTime }: Condition): number {
  return Date.parse(lastUpdateTime ?? '') + (spec.progressDeadlineSeconds ?? 600) * 1_000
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

function withTimes(next: Condition, before: readonly Condition[], nowMs: number, isUpdated = false): Condition {
  const last = before.find(({ type, status }) => type === next.type && status === next.status)
  const isSame = !isUpdated && last?.reason === next.reason && last?.message === next.message
  return {
    ...next,
    lastUpdateTime: (isSame ? last?.lastUpdateTime : undefined) ?? timestamp(nowMs),
    lastTransitionTime: last?.lastTransitionTime ?? timestamp(nowMs),
  }
}
