/** Whether a Job has reached its end, and which. Pure. */
import type { Job, Pod } from '../../../crds/core/index.ts'
import { isActive } from '../../pod-state.ts'
import type { Tally } from './counts.ts'
import { parseIndexes } from './indexes.ts'
import { conditionOf, type Observed } from './observed.ts'

export interface Ending {
  /** The condition that says so; the last one follows when nothing of it runs any more. Undefined: it goes on. */
  readonly kind?: 'FailureTarget' | 'SuccessCriteriaMet'
  readonly reason: string
  readonly message: string
  /** It may end by time alone. */
  readonly againAfterMs?: number
}

export function endingOf(observed: Observed, counted: Tally): Ending {
  const { job, nowMs } = observed
  for (const kind of ['FailureTarget', 'SuccessCriteriaMet'] as const) {
    const { reason = '', message = '' } = conditionOf(job, kind) ?? {}
    if (reason !== '') return { kind, reason, message }
  }
  const failure = failureOf(observed, counted)
  if (failure) return { kind: 'FailureTarget', ...failure }
  const success = successOf(observed, counted)
  if (success) return { kind: 'SuccessCriteriaMet', ...success }
  const deadlineMs = deadlineOf(job)
  return { reason: '', message: '', ...(deadlineMs !== undefined && { againAfterMs: deadlineMs - nowMs }) }
}

type Words = Pick<Ending, 'reason' | 'message'>

function failureOf({ job, pods, nowMs }: Observed, { fatal, failed, completed, givenUp }: Tally): Words | undefined {
  const { backoffLimit = 6, completions = 0, maxFailedIndexes = Number.POSITIVE_INFINITY } = job.spec
  if (fatal !== undefined) return { reason: 'PodFailurePolicy', message: fatal }
  if (failed > backoffLimit || restartsOf(job, pods) > Math.max(0, backoffLimit - 1))
    return { reason: 'BackoffLimitExceeded', message: 'Job has reached the specified backoff limit' }
  if (nowMs >= (deadlineOf(job) ?? Number.POSITIVE_INFINITY))
    return { reason: 'DeadlineExceeded', message: 'Job was active longer than specified deadline' }
  if (givenUp.size > maxFailedIndexes)
    return {
      reason: 'MaxFailedIndexesExceeded',
      message: 'Job has exceeded the specified maximal number of failed indexes',
    }
  return givenUp.size > 0 && givenUp.size + completed.size >= completions
    ? { reason: 'FailedIndexes', message: 'Job has failed indexes' }
    : undefined
}

/** Containers that are started again in their pod count where the pod itself would not fail. */
function restartsOf({ spec }: Readonly<Job>, pods: readonly Readonly<Pod>[]): number {
  if (spec.template.spec?.restartPolicy !== 'OnFailure') return 0
  const counts = pods.filter(isActive).flatMap(({ status }) => {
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

function successOf({ job, pods }: Observed, { succeeded, completed }: Tally): Words | undefined {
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
