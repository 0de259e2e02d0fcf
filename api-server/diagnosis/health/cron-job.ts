/** The health of a CronJob: runs that fail, hang, cannot start or are missed. */
import { hashContainers } from '../../../controllers/workloads/cron-job/failed-run.ts'
import { SCHEDULED } from '../../../controllers/workloads/cron-job/plan.ts'
import { finalCondition } from '../../../controllers/workloads/job/observed.ts'
import { type CronJob, Job } from '../../../crds/index.ts'
import { FailedRunJson } from '../../../crds/keys/json/workloads.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { isTimeZone } from '../../../crds/kind/time-zone.ts'
import { parseSchedule } from '../../../crds/kubernetes/cron-schedule.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { listOwnedCandidates } from '../owners.ts'
import type { View } from '../view.ts'
import { isLeaderMissing } from './control-plane.ts'
import { assessJob, createdMs } from './job.ts'
import {
  failed,
  HEALTHY,
  HOUR_MS,
  lastEditMs,
  latestMs,
  MINUTE_MS,
  toAssessment,
  toBriefAssessment,
  toObjectRef,
} from './result.ts'
import { isHung, RUN_GRACE_MS } from './runs.ts'
import { findCreateFailure } from './workload.ts'

/** Stands in for the duration of a successful run if those Jobs are gone. */
const UNKNOWN_RUN_MS = 20 * 60_000

export async function assessCronJob(cronJob: Readonly<CronJob>, view: View): Promise<Assessment> {
  const { metadata, spec, status } = cronJob
  if (spec.suspend) return toBriefAssessment(cronJob, 'is suspended', HEALTHY)
  const jobs = (await listOwnedCandidates<Job>(cronJob, Job, view))
    .filter((job) => !job.metadata.deletionTimestamp)
    .sort((a, b) => createdMs(b) - createdMs(a))
  const oldestRun = jobs.findLast((job) => !finalCondition(job) && job.metadata.annotations?.[SCHEDULED])
  const blocker = spec.concurrencyPolicy === 'Forbid' ? oldestRun : undefined
  const finding =
    (await assessRuns(cronJob, jobs, blocker, view)) ??
    assessRecordedRun(cronJob) ??
    (oldestRun && assessLongRun(cronJob, oldestRun, view))
  if (finding) return finding
  if (spec.startingDeadlineSeconds === 0) {
    const never = failed(cronJob, 'MissedSchedule', 'startingDeadlineSeconds is 0, so every run misses its deadline')
    return toBriefAssessment(cronJob, 'cannot start a run', never, [
      `kubectl edit cronjob ${metadata.name} -n ${metadata.namespace}`,
    ])
  }
  // Errors up to the end of the last run's minute may have been retried successfully.
  const rejected = await findCreateFailure(cronJob, view, Date.parse(status?.lastScheduleTime ?? '') + 59_000 || 0)
  if (rejected) return toBriefAssessment(cronJob, 'cannot create its Job', rejected)
  const missed = blocker ? undefined : assessMissedRun(cronJob, view)
  if (missed) return missed
  const last = status?.lastSuccessfulTime
  return toBriefAssessment(cronJob, last ? `last succeeded at ${last}` : 'has not completed a run yet', HEALTHY)
}

/** A failed run counts until a later one succeeds or the CronJob's containers are changed. */
function isRelevant({ spec, status }: Readonly<CronJob>, createdAtMs: number, containersHash: string): boolean {
  const succeededMs = Date.parse(status?.lastSuccessfulTime ?? '') || 0
  return createdAtMs >= succeededMs && containersHash === hashContainers(spec.jobTemplate.spec)
}

const deleteCommand = ({ metadata }: Readonly<Job>) => `kubectl delete job ${metadata.name} -n ${metadata.namespace}`

/** A run that is stuck counts even after a correction, because nothing ends it, except the policy Replace. */
async function assessRuns(
  cronJob: Readonly<CronJob>,
  jobs: readonly Readonly<Job>[],
  blocker: Readonly<Job> | undefined,
  view: View,
): Promise<Assessment | undefined> {
  for (const job of jobs) {
    const staysActive = !finalCondition(job) && cronJob.spec.concurrencyPolicy !== 'Replace'
    if (!staysActive && !isRelevant(cronJob, createdMs(job), hashContainers(job.spec))) continue
    const run = await assessJob(job, view)
    if (run.health !== 'failed') continue
    const because = [`job/${job.metadata.name} ${run.verdict}`, ...run.because.map((line) => `  ${line}`)]
    const verdict = job === blocker ? 'has a stuck run that blocks all later ones' : 'has a failed run'
    const next = [
      ...run.next,
      ...(staysActive ? [`once the CronJob is correct, end that run: ${deleteCommand(job)}`] : []),
    ]
    return { ...run, object: toObjectRef(cronJob), verdict, because, next }
  }
  return undefined
}

function assessRecordedRun(cronJob: Readonly<CronJob>): Assessment | undefined {
  const run = FailedRunJson.read(cronJob)
  if (run === undefined || !isRelevant(cronJob, Date.parse(run.createdAt), run.containersHash)) return undefined
  const { name, namespace } = cronJob.metadata
  const message = `job/${run.job} failed and has been deleted: ${run.reason}: ${run.message}`
  const advice =
    run.reason === 'Replaced'
      ? `run it less often, or set concurrencyPolicy to Forbid: kubectl edit cronjob ${name} -n ${namespace}`
      : `flotilla logs job/${namespace}/${run.job} --since 7d`
  const next = [advice]
  return toBriefAssessment(
    cronJob,
    'has a failed run',
    failed(cronJob, run.reason, message, { since: run.createdAt }),
    next,
  )
}

/** Undefined if the schedule is invalid, or has no later time. */
function nextDueTimeMs({ spec }: Readonly<CronJob>, afterMs: number): number | undefined {
  const { schedule: text, timeZone = 'UTC' } = spec
  const schedule = isTimeZone(timeZone) ? parseSchedule(text, timeZone) : ''
  return typeof schedule === 'string' ? undefined : schedule.next(afterMs)
}

/** Undefined unless the active run has hung, or has caused a later one to be skipped. */
function assessLongRun(cronJob: Readonly<CronJob>, job: Readonly<Job>, view: View): Assessment | undefined {
  const { spec, status } = cronJob
  const startMs = createdMs(job)
  const nextDueMs = nextDueTimeMs(cronJob, startMs)
  if (nextDueMs === undefined || nextDueMs > view.now.getTime()) return undefined
  const ranMs = view.now.getTime() - startMs
  const hasHung =
    job.spec.activeDeadlineSeconds === undefined &&
    isHung({ startMs, nextDueMs, longestSuccessMs: longestSuccessMs(cronJob, view) }, view)
  const activity = `job/${job.metadata.name} has been active for ${humanDuration(ranMs)}`
  const since = formatTime(new Date(nextDueMs))
  const next = [
    `if it hangs, end it: ${deleteCommand(job)}`,
    'to end such runs automatically, set activeDeadlineSeconds in spec.jobTemplate.spec',
  ]
  if (spec.concurrencyPolicy === 'Forbid') {
    const message = `${activity}, and concurrencyPolicy is Forbid`
    const result = hasHung ? failed(cronJob, 'RunBlocked', `runs are skipped: ${message}`, { since }) : HEALTHY
    return toAssessment(
      cronJob,
      { verdict: 'is skipping runs', tone: 'warn', because: hasHung ? [] : [message], next },
      result,
    )
  }
  const hasLaterSuccess = latestMs([status?.lastSuccessfulTime]) > nextDueMs
  if (!hasHung || (hasLaterSuccess && ranMs < HOUR_MS)) return undefined
  const message = `${activity}; active runs: ${status?.active?.length ?? 1}`
  return toBriefAssessment(cronJob, 'has a run that does not end', failed(cronJob, 'RunHung', message, { since }), next)
}

/** A time that passed before the last edit or success is not missed: the CronJob may have been suspended or busy. */
function assessMissedRun(cronJob: Readonly<CronJob>, view: View): Assessment | undefined {
  const { metadata, spec, status } = cronJob
  const lastRunMs = latestMs([status?.lastScheduleTime, status?.lastSuccessfulTime])
  const dueMs = nextDueTimeMs(cronJob, Math.max(lastRunMs, lastEditMs(cronJob, view)))
  if (dueMs === undefined) return assessImpossibleSchedule(cronJob)
  if (view.now.getTime() - dueMs <= RUN_GRACE_MS || isLeaderMissing(view)) return undefined
  const since = formatTime(new Date(dueMs))
  const failure = failed(cronJob, 'MissedSchedule', `no run has started since one was due at ${since}`, { since })
  const { name, namespace } = metadata
  const next = [
    `to run it now: kubectl create job ${name}-${Math.floor(dueMs / MINUTE_MS)} --from cronjob/${name} -n ${namespace}`,
  ]
  if (spec.startingDeadlineSeconds !== undefined)
    next.push('to let late runs start, raise or remove startingDeadlineSeconds')
  return toBriefAssessment(cronJob, 'has missed a run', failure, next)
}

/** Only a notice, because February 31 is a common schedule for a CronJob that is started manually. */
function assessImpossibleSchedule(cronJob: Readonly<CronJob>): Assessment {
  const { metadata, spec } = cronJob
  const verdict = `never runs automatically: no date matches its schedule "${spec.schedule}"`
  const next = [`correct the schedule, or set suspend: kubectl edit cronjob ${metadata.name} -n ${metadata.namespace}`]
  return toAssessment(cronJob, { verdict, tone: 'warn', because: [], next }, HEALTHY)
}

function longestSuccessMs({ metadata, status }: Readonly<CronJob>, view: View): number {
  if (status?.lastSuccessfulTime === undefined) return 0
  const durations = view
    .list<Job>(Job, metadata.namespace)
    .filter((job) => controllerOf(job.metadata)?.uid === metadata.uid && job.status?.completionTime)
    .map((job) => Date.parse(job.status?.completionTime ?? '') - createdMs(job))
  return durations.length > 0 ? durations.reduce((a, b) => Math.max(a, b)) : UNKNOWN_RUN_MS
}
