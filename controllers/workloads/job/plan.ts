/** Decides which pods a Job creates and deletes, and its status. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { backoffMs } from '../../../lib/async/backoff.ts'
import { mayFailOver } from '../../../lib/domain/workloads/compose-failover.ts'
import { isActive, isOnLostMachine, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { finishedAt, sortForDeletion } from '../shared/pods.ts'
import { shortestDelay, timestamp } from '../shared/values.ts'
import { decideOutcome, type Outcome } from './completion.ts'
import { hasIndependentPods, planRerun, wasInterrupted } from './compose.ts'
import { type Tally, tally } from './counts.ts'
import { indexOf } from './indexes.ts'
import { type Condition, finalCondition, type Observed } from './observed.ts'
import { isTracked } from './tracking-finalizer.ts'

type Status = NonNullable<Job['status']>
export type Action =
  | { readonly do: 'create'; readonly index?: number }
  /** `untrack` removes the finalizer of a counted pod. `delete` removes a surplus pod without counting it. */
  | { readonly do: 'untrack' | 'delete'; readonly pod: Readonly<Pod> }
  /** Deletes the Job, whose TTL has expired. */
  | { readonly do: 'expire' }

export interface Plan {
  readonly actions: readonly Action[]
  /** Must be stored before the actions are performed. */
  readonly status?: Status
  readonly requeueAfterMs?: number | undefined
}

export function plan(observed: Observed): Plan {
  const { job, pods, nowMs } = observed
  const rerun = planRerun(job, pods)
  if (rerun) return { status: rerun.status, actions: rerun.pods.map((pod) => ({ do: 'delete', pod })) }
  const end = finalCondition(job)
  if (end !== undefined || job.metadata.deletionTimestamp) return cleanUp(observed, end)
  const counted = tally(job, pods)
  const active = pods.filter(isActive)
  const outcome = decideOutcome(observed, counted)
  const { surplus, missing, requeueAfterMs } =
    outcome.kind === undefined ? planPods(observed, active, counted) : { surplus: active, missing: [] }
  const left = active.filter((pod) => !surplus.includes(pod))
  const terminating = pods.filter((pod) => pod.metadata.deletionTimestamp && !isTerminal(pod))
  const status = {
    ...job.status,
    ...counted.counts,
    ...timesOf(observed),
    active: left.length,
    ready: left.filter(isPodAvailable).length,
    terminating: terminating.length + surplus.length,
    conditions: conditionsOf(observed, outcome),
  }
  // A Job finishes without waiting for a lost machine to return.
  const isSettled = surplus.length + terminating.filter((pod) => !isOnLostMachine(pod)).length === 0
  const isFinished = outcome.kind !== undefined && isSettled && isDeepStrictEqual(status.uncountedTerminatedPods, {})
  return {
    actions: [
      ...counted.recorded.map((pod) => ({ do: 'untrack', pod }) as const),
      ...surplus.map((pod) => ({ do: 'delete', pod }) as const),
      ...missing.map((index) => ({ do: 'create', ...(index !== undefined && { index }) }) as const),
    ],
    status: isFinished ? withFinalCondition(status, outcome, nowMs) : status,
    requeueAfterMs: shortestDelay([outcome.requeueAfterMs, requeueAfterMs]),
  }
}

/** For a finished or terminating Job: untracks its inactive pods and applies `ttlSecondsAfterFinished`. */
function cleanUp({ job, pods, nowMs }: Observed, end: Condition | undefined): Plan {
  const seconds = job.spec.ttlSecondsAfterFinished
  const actions = pods.filter((pod) => isTracked(pod) && !isActive(pod)).map((pod): Action => ({ do: 'untrack', pod }))
  if (end === undefined || seconds === undefined || job.metadata.deletionTimestamp) return { actions }
  const leftMs = Date.parse(end.lastTransitionTime ?? '') + seconds * 1_000 - nowMs
  return leftMs > 0 ? { actions, requeueAfterMs: leftMs } : { actions: [...actions, { do: 'expire' }] }
}

interface PodChanges {
  readonly surplus: readonly Readonly<Pod>[]
  /** One entry per pod to create: its index in an Indexed Job, otherwise undefined. */
  readonly missing: readonly (number | undefined)[]
  readonly requeueAfterMs?: number
}

function planPods({ job, pods, nowMs }: Observed, active: readonly Readonly<Pod>[], counted: Tally): PodChanges {
  const { suspend, parallelism = 1, completions, completionMode, podReplacementPolicy } = job.spec
  if (suspend) return { surplus: active, missing: [] }
  const ended = counted.succeeded + (hasIndependentPods(job) ? counted.failed : 0)
  const left = completions === undefined ? (counted.succeeded > 0 ? 0 : parallelism) : completions - ended
  const isFinishing = completions === undefined && counted.succeeded > 0
  const wanted = isFinishing ? Math.min(active.length, parallelism) : Math.max(0, Math.min(parallelism, left))
  const redundant = completionMode === 'Indexed' ? findRedundantPods(active, counted, completions ?? 0) : []
  const rest = active.filter((pod) => !redundant.includes(pod))
  const surplus = [...redundant, ...sortForDeletion(rest).slice(0, Math.max(0, rest.length - wanted))]
  const terminating =
    podReplacementPolicy === 'Failed'
      ? pods.filter((pod) => !isActive(pod) && isTracked(pod) && !isTerminal(pod) && !mayFailOver(pod))
      : []
  const capacity = Math.max(0, wanted - rest.length - terminating.length)
  if (completionMode !== 'Indexed') {
    const backoffMs = remainingBackoffMs(pods, nowMs)
    if (capacity > 0 && backoffMs > 0) return { surplus, missing: [], requeueAfterMs: backoffMs }
    return { surplus, missing: Array.from({ length: capacity }, () => undefined) }
  }
  return { surplus, ...missingIndexes(job, pods, [...rest, ...terminating], counted, capacity, nowMs) }
}

/** Returns the duplicates of an index, and the pods whose index is finished or out of range. */
function findRedundantPods(
  active: readonly Readonly<Pod>[],
  { completed, failedIndexes }: Tally,
  completions: number,
): Readonly<Pod>[] {
  const seen = new Set([...completed, ...failedIndexes])
  return sortForDeletion(active)
    .toReversed()
    .filter((pod) => {
      const index = indexOf(pod) ?? completions
      const isRedundant = index >= completions || seen.has(index)
      seen.add(index)
      return isRedundant
    })
}

function missingIndexes(
  { spec }: Readonly<Job>,
  pods: readonly Readonly<Pod>[],
  taken: readonly Readonly<Pod>[],
  { completed, failedIndexes }: Tally,
  capacity: number,
  nowMs: number,
): Omit<PodChanges, 'surplus'> {
  const isTaken = new Set([...completed, ...failedIndexes, ...taken.flatMap((pod) => indexOf(pod) ?? [])])
  const missing: number[] = []
  const backoffs: number[] = []
  const jobBackoffMs = spec.backoffLimitPerIndex === undefined ? remainingBackoffMs(pods, nowMs) : 0
  if (capacity > 0 && jobBackoffMs > 0) return { missing, requeueAfterMs: jobBackoffMs }
  for (let index = 0; index < (spec.completions ?? 0) && missing.length < capacity; index++) {
    if (isTaken.has(index)) continue
    const own = spec.backoffLimitPerIndex === undefined ? [] : pods.filter((pod) => indexOf(pod) === index)
    const backoffMs = remainingBackoffMs(own, nowMs)
    if (backoffMs > 0) backoffs.push(backoffMs)
    else missing.push(index)
  }
  return { missing, ...(backoffs.length > 0 && { requeueAfterMs: Math.min(...backoffs) }) }
}

function timesOf({ job: { spec, status }, nowMs }: Observed): Pick<Status, 'startTime'> {
  if (spec.suspend) return {}
  const wasSuspended = status?.conditions?.some(({ type, status: value }) => type === 'Suspended' && value === 'True')
  return { startTime: (wasSuspended ? undefined : status?.startTime) ?? timestamp(nowMs) }
}

function conditionsOf({ job: { spec, status }, nowMs }: Observed, { kind, reason, message }: Outcome): Condition[] {
  const before = status?.conditions ?? []
  const suspended = before.find(({ type }) => type === 'Suspended')
  const isSuspended = spec.suspend === true && kind === undefined
  const changed: Condition[] = []
  if (isSuspended && suspended?.status !== 'True')
    changed.push(newCondition('Suspended', 'JobSuspended', 'Job suspended', nowMs))
  if (!spec.suspend && suspended?.status === 'True')
    changed.push({ ...newCondition('Suspended', 'JobResumed', 'Job resumed', nowMs), status: 'False' })
  if (kind !== undefined && !before.some(({ type }) => type === kind))
    changed.push(newCondition(kind, reason, message, nowMs))
  return [...before.filter(({ type }) => !changed.some((one) => one.type === type)), ...changed]
}

function withFinalCondition(status: Status, { kind, reason, message }: Outcome, nowMs: number): Status {
  const type = kind === 'FailureTarget' ? 'Failed' : 'Complete'
  return {
    ...status,
    ...(type === 'Complete' && { completionTime: timestamp(nowMs) }),
    conditions: [...(status.conditions ?? []), newCondition(type, reason, message, nowMs)],
  }
}

function newCondition(type: string, reason: string, message: string, nowMs: number): Condition {
  const now = timestamp(nowMs)
  return { type, status: 'True', lastProbeTime: now, lastTransitionTime: now, reason, message }
}

const BACKOFF = { firstMs: 10_000, maxMs: 600_000, jitter: 0 }

/** The delay before a failed pod is replaced: 10 s, doubling with each consecutive failure up to 10 minutes. Pure. */
function remainingBackoffMs(pods: readonly Readonly<Pod>[], nowMs: number): number {
  const ends = pods
    .filter((pod) => isTerminal(pod) && !wasInterrupted(pod))
    .map((pod) => ({ hasFailed: pod.status?.phase === 'Failed', atMs: finishedAt(pod) }))
    .toSorted((one, other) => other.atMs - one.atMs)
  const lastSuccess = ends.findIndex(({ hasFailed }) => !hasFailed)
  const failures = lastSuccess < 0 ? ends.length : lastSuccess
  if (failures === 0) return 0
  return Math.max(0, (ends[0]?.atMs ?? 0) + backoffMs(BACKOFF, failures - 1) - nowMs)
}
