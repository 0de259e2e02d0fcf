/** The health of a CronJob: its failed runs, a run that blocks later ones, and runs that cannot start. */
import { hashContainers, readFailedRun } from '../../../controllers/workloads/cron-job/failed-run.ts'
import { SCHEDULED } from '../../../controllers/workloads/cron-job/plan.ts'
import { finalCondition } from '../../../controllers/workloads/job/observed.ts'
import { type CronJob, Job } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { isTimeZone } from '../../../crds/kind/time-zone.ts'
import { parseSchedule } from '../../../crds/kubernetes/cron-schedule.ts'
import type { Assessment } from '../../../lib/diagnosis/report.ts'
import { listOwnedCandidates } from '../owners.ts'
import type { View } from '../view.ts'
import { assessJob, createdMs } from './job.ts'
import { failed, HEALTHY, toAssessment, toBriefAssessment, toObjectRef } from './result.ts'
import { findCreateFailure } from './workload.ts'

/** Skipping a run now and then is the purpose of `Forbid`. */
const SKIPPED_RUN_GRACE_MS = 120_000
/** A run that blocks others has hung if it takes this many times as long as any that succeeded. */
const HUNG_FACTOR = 3
/** Stands in for that duration if the successful Jobs are gone. */
const UNKNOWN_RUN_MS = 20 * 60_000

export async function assessCronJob(cronJob: Readonly<CronJob>, view: View): Promise<Assessment> {
  const { metadata, spec, status } = cronJob
  if (spec.suspend) return toBriefAssessment(cronJob, 'is suspended', HEALTHY)
  const jobs = (await listOwnedCandidates<Job>(cronJob, Job, view))
    .filter((job) => !job.metadata.deletionTimestamp)
    .sort((a, b) => createdMs(b) - createdMs(a))
  const blocker =
    spec.concurrencyPolicy === 'Forbid'
      ? jobs.find((job) => !finalCondition(job) && job.metadata.annotations?.[SCHEDULED])
      : undefined
  const failure = (await assessRuns(cronJob, jobs, blocker, view)) ?? assessRecordedRun(cronJob)
  const blocked = blocker && assessBlocker(cronJob, blocker, view)
  if (failure ?? blocked) return failure ?? (blocked as Assessment)
  if (spec.startingDeadlineSeconds === 0) {
    const never = failed(cronJob, 'MissedSchedule', 'startingDeadlineSeconds is 0, so every run misses its deadline')
    return toBriefAssessment(cronJob, 'cannot start a run', never, [
      `kubectl edit cronjob ${metadata.name} -n ${metadata.namespace}`,
    ])
  }
  // Errors up to the end of the last run's minute may have been retried successfully.
  const rejected = await findCreateFailure(cronJob, view, Date.parse(status?.lastScheduleTime ?? '') + 59_000 || 0)
  if (rejected) return toBriefAssessment(cronJob, 'cannot create its Job', rejected)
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
  const run = readFailedRun(cronJob)
  if (run === undefined || !isRelevant(cronJob, Date.parse(run.createdAt), run.containersHash)) return undefined
  const { name, namespace } = cronJob.metadata
  const message = `job/${run.job} failed and has been deleted: ${run.reason}: ${run.message}`
  const advice =
    run.reason === 'Replaced'
      ? 'run it less often, or set concurrencyPolicy to Forbid'
      : 'to keep the logs of the next failure, raise ttlSecondsAfterFinished and failedJobsHistoryLimit'
  const next = [`${advice}: kubectl edit cronjob ${name} -n ${namespace}`]
  return toBriefAssessment(
    cronJob,
    'has a failed run',
    failed(cronJob, run.reason, message, { since: run.createdAt }),
    next,
  )
}

/** Undefined until the active run has caused a later one to be skipped. */
function assessBlocker(cronJob: Readonly<CronJob>, job: Readonly<Job>, view: View): Assessment | undefined {
  const { schedule: text, timeZone = 'UTC' } = cronJob.spec
  const schedule = isTimeZone(timeZone) ? parseSchedule(text, timeZone) : ''
  const [dueMs, nowMs] = [typeof schedule === 'string' ? undefined : schedule.next(createdMs(job)), view.now.getTime()]
  if (dueMs === undefined || dueMs > nowMs) return undefined
  const ranMs = nowMs - createdMs(job)
  const isHung =
    job.spec.activeDeadlineSeconds === undefined &&
    nowMs - dueMs > SKIPPED_RUN_GRACE_MS &&
    ranMs > HUNG_FACTOR * longestSuccessMs(cronJob, view)
  const message = `job/${job.metadata.name} has been active for ${humanDuration(ranMs)}, and concurrencyPolicy is Forbid`
  const since = new Date(dueMs).toISOString().replace('.000', '')
  const next = [
    `if it hangs, end it: ${deleteCommand(job)}`,
    'to end such runs automatically, set activeDeadlineSeconds in spec.jobTemplate.spec',
  ]
  const result = isHung ? failed(cronJob, 'RunBlocked', `runs are skipped: ${message}`, { since }) : HEALTHY
  return toAssessment(
    cronJob,
    { verdict: 'is skipping runs', tone: 'warn', because: isHung ? [] : [message], next },
    result,
  )
}

function longestSuccessMs({ metadata, status }: Readonly<CronJob>, view: View): number {
  if (status?.lastSuccessfulTime === undefined) return 0
  const durations = view
    .list<Job>(Job, metadata.namespace)
    .filter((job) => controllerOf(job.metadata)?.uid === metadata.uid && job.status?.completionTime)
    .map((job) => Date.parse(job.status?.completionTime ?? '') - createdMs(job))
  return durations.length > 0 ? durations.reduce((a, b) => Math.max(a, b)) : UNKNOWN_RUN_MS
}
