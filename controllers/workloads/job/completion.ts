/** Decides whether a Job has succeeded or failed. Pure. */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { areRestartsRetries, hasIndependentPods } from './compose.ts'
import type { Tally } from './counts.ts'
import { parseIndexes } from './indexes.ts'
import { conditionOf, type Observed } from './observed.ts'

export interface Outcome {
  /** The interim condition, or undefined while the Job continues. Complete or Failed follows once its pods have stopped. */
  readonly kind?: 'FailureTarget' | 'SuccessCriteriaMet'
  readonly reason: string
  readonly message: string
  /** The time until `activeDeadlineSeconds` expires. */
  readonly requeueAfterMs?: number
}

export function decideOutcome(observed: Observed, counted: Tally): Outcome {
  const { job, nowMs } = observed
  for (const kind of ['FailureTarget', 'SuccessCriteriaMet'] as const) {
    const { reason = '', message = '' } = conditionOf(job, kind) ?? {}
    if (reason !== '') return { kind, reason, message }
  }
  const failure = findFailure(observed, counted)
  if (failure) return { kind: 'FailureTarget', ...failure }
  const success = findSuccess(observed, counted)
  if (success) return { kind: 'SuccessCriteriaMet', ...success }
  const deadlineMs = deadlineOf(job)
  return { reason: '', message: '', ...(deadlineMs !== undefined && { requeueAfterMs: deadlineMs - nowMs }) }
}

type Cause = Pick<Outcome, 'reason' | 'message'>

function findFailure(
  { job, pods, nowMs }: Observed,
  { fatal, failed, succeeded, completed, failedIndexes }: Tally,
): Cause | undefined {
  const { backoffLimit = 6, completions = 0, maxFailedIndexes = Number.POSITIVE_INFINITY } = job.spec
  if (fatal !== undefined) return { reason: 'PodFailurePolicy', message: fatal }
  const awaitsOthers = hasIndependentPods(job) && failed + succeeded < completions
  if ((failed > backoffLimit && !awaitsOthers) || countRestarts(job, pods) > Math.max(0, backoffLimit - 1))
    return { reason: 'BackoffLimitExceeded', message: 'Job has reached the specified backoff limit' }
  if (nowMs >= (deadlineOf(job) ?? Number.POSITIVE_INFINITY))
    return { reason: 'DeadlineExceeded', message: 'Job was active longer than specified deadline' }
  if (failedIndexes.size > maxFailedIndexes)
    return {
      reason: 'MaxFailedIndexesExceeded',
      message: 'Job has exceeded the specified maximal number of failed indexes',
    }
  return failedIndexes.size > 0 && failedIndexes.size + completed.size >= completions
    ? { reason: 'FailedIndexes', message: 'Job has failed indexes' }
    : undefined
}

/** Under `restartPolicy: OnFailure` pods do not fail, so container restarts count toward the backoff limit. */
function countRestarts({ spec }: Readonly<Job>, pods: readonly Readonly<Pod>[]): number {
  if (spec.template.spec?.restartPolicy !== 'OnFailure') return 0
  const retried = pods.filter((pod) => isActive(pod) && areRestartsRetries(pod))
  const counts = retried.flatMap(({ status }) => {
    const all = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
    return all.map(({ restartCount }) => restartCount)
  })
  return counts.reduce((sum, count) => sum + count, 0)
}

function deadlineOf({ spec, status }: Readonly<Job>): number | undefined {
  const { activeDeadlineSeconds, suspend } = spec
  if (activeDeadlineSeconds === undefined || suspend || !status?.startTime) return undefined
  return Date.parse(status.startTime) + activeDeadlineSeconds * 1_000
}

function findSuccess({ job, pods }: Observed, { succeeded, completed }: Tally): Cause | undefined {
  const { completions, successPolicy, suspend } = job.spec
  const rule = (successPolicy?.rules ?? []).findIndex(({ succeededIndexes, succeededCount }) => {
    const wanted = succeededIndexes === undefined ? undefined : parseIndexes(succeededIndexes, completions ?? 0)
    const met = wanted === undefined ? completed.size : [...wanted].filter((index) => completed.has(index)).length
    return met >= (succeededCount ?? wanted?.size ?? Number.POSITIVE_INFINITY)
  })
  if (rule >= 0) return { reason: 'SuccessPolicy', message: `Matched rules at index ${rule}` }
  const isMet = completions === undefined ? succeeded > 0 && !pods.some(isActive) : succeeded >= completions
  return isMet && !(suspend && completions === undefined)
    ? { reason: 'CompletionsReached', message: 'Reached expected number of succeeded pods' }
    : undefined
}
