/** Decides which Jobs a CronJob creates and deletes, and its status. Pure. */
import { parseSchedule, type Schedule } from '../../../crds/kubernetes/cron-schedule.ts'
import type { CronJob, Job } from '../../../crds/kubernetes/index.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { finalCondition } from '../job/observed.ts'
import { timestamp } from '../shared/values.ts'

/** The annotation that holds a Job's scheduled time. Manually created Jobs lack it. */
export const SCHEDULED = 'batch.kubernetes.io/cronjob-scheduled-timestamp'

type Status = NonNullable<CronJob['status']>

export interface Observed {
  readonly cronJob: Readonly<CronJob>
  /** The Jobs that it controls, scheduled or manually created. */
  readonly jobs: readonly Readonly<Job>[]
  readonly nowMs: number
}

export interface Plan {
  /** Finished Jobs beyond the history limits. */
  readonly remove: readonly Readonly<Job>[]
  /** Running Jobs to delete before the new one is created. */
  readonly replace?: readonly Readonly<Job>[]
  readonly createAtMs?: number
  /** Explain a missed run or an invalid schedule. */
  readonly events: readonly EventDetails[]
  readonly status: Status
  readonly requeueAfterMs?: number
}

export function plan(observed: Observed): Plan {
  const { cronJob, jobs, nowMs } = observed
  const running = jobs.filter((job) => finalCondition(job)?.type === undefined && !job.metadata.deletionTimestamp)
  const status = computeStatus(observed, running)
  const idle = { remove: expiredJobs(observed), events: [], status }
  if (cronJob.metadata.deletionTimestamp) return { ...idle, remove: [] }
  if (cronJob.spec.suspend) return idle
  const schedule = readSchedule(cronJob)
  if ('reason' in schedule) return { ...idle, events: [schedule] }
  const lastMs = Date.parse(status.lastScheduleTime ?? '') || 0
  const { atMs, isFarBehind } = dueStart(cronJob, schedule, lastMs, nowMs)
  const nextMs = schedule.everyMs === undefined ? schedule.next(nowMs) : schedule.next(atMs ?? (lastMs || nowMs))
  const again = nextMs === undefined ? {} : { requeueAfterMs: Math.max(1, nextMs - nowMs) }
  if (atMs === undefined) return { ...idle, ...again }
  const scheduled = running.filter(isScheduled)
  const { concurrencyPolicy } = cronJob.spec
  if (concurrencyPolicy === 'Forbid' && scheduled.length > 0) return { ...idle, ...again, events: [STILL_RUNNING] }
  const replace = concurrencyPolicy === 'Replace' ? scheduled : []
  return { ...idle, ...again, replace, createAtMs: atMs, events: isFarBehind ? [FAR_BEHIND] : [] }
}

function reference({ apiVersion, kind, metadata }: Readonly<Job>): NonNullable<Status['active']>[number] {
  const { name, namespace, uid, resourceVersion } = metadata
  return { apiVersion, kind, name, namespace, uid, resourceVersion } as NonNullable<Status['active']>[number]
}

const MAX_CLOCK_SKEW_MS = 300_000

const STILL_RUNNING: EventDetails = {
  type: 'Normal',
  reason: 'JobAlreadyActive',
  message: 'Not starting job because prior execution is running and concurrency policy is Forbid',
}
const FAR_BEHIND: EventDetails = {
  type: 'Warning',
  reason: 'TooManyMissedTimes',
  message:
    'too many missed start times: only the latest one is run. Set or decrease .spec.startingDeadlineSeconds or check clock skew',
}

function readSchedule({ spec }: Readonly<CronJob>) {
  try {
    const schedule = parseSchedule(spec.schedule, spec.timeZone)
    if (typeof schedule !== 'string') return schedule
    return { type: 'Warning', reason: 'UnparseableSchedule', message: `unparseable schedule: ${schedule}` } as const
  } catch {
    // A stored CronJob may name a time zone that was never validated.
    const message = `invalid timeZone: ${JSON.stringify(spec.timeZone)}`
    return { type: 'Warning', reason: 'UnknownTimeZone', message } as const
  }
}

function isScheduled({ metadata }: Readonly<Job>): boolean {
  return metadata.annotations?.[SCHEDULED] !== undefined
}

/** Derived from the Jobs, so that a run is recorded even if the controller crashed after creating it. */
function computeStatus({ cronJob, jobs, nowMs }: Observed, running: readonly Readonly<Job>[]): Status {
  const { lastScheduleTime, lastSuccessfulTime, active = [] } = cronJob.status ?? {}
  // A run that a wrong clock scheduled in the future would suppress all runs until then.
  const isFuture = (time: string | undefined): boolean => Date.parse(time ?? '') > nowMs + MAX_CLOCK_SKEW_MS
  const scheduled = latestOf([
    isFuture(lastScheduleTime) ? timestamp(nowMs) : lastScheduleTime,
    ...jobs.map(({ metadata }) => metadata.annotations?.[SCHEDULED]).filter((time) => !isFuture(time)),
  ])
  const ends = jobs
    .filter((job) => finalCondition(job)?.type === 'Complete')
    .map(({ status }) => status?.completionTime)
  const succeeded = latestOf([lastSuccessfulTime, ...ends])
  // A Job's resourceVersion changes often, so the first reference is kept.
  const known = new Map(active.map((one) => [one.uid, one]))
  const now = running.map((job) => known.get(job.metadata.uid) ?? reference(job))
  return {
    ...(now.length > 0 && { active: now }),
    ...(scheduled !== undefined && { lastScheduleTime: scheduled }),
    ...(succeeded !== undefined && { lastSuccessfulTime: succeeded }),
  }
}

function latestOf(times: readonly (string | undefined)[]): string | undefined {
  const known = times.map((time) => Date.parse(time ?? '')).filter((ms) => !Number.isNaN(ms))
  return known.length === 0 ? undefined : timestamp(Math.max(...known))
}

/** Returns the finished Jobs beyond the history limits, oldest first. */
function expiredJobs({ cronJob: { spec }, jobs }: Observed): Readonly<Job>[] {
  const { successfulJobsHistoryLimit, failedJobsHistoryLimit } = spec
  const over = (end: string, limit: number | undefined) => {
    const ended = jobs.filter((job) => finalCondition(job)?.type === end && !job.metadata.deletionTimestamp)
    return limit === undefined ? [] : ended.toSorted(byStart).slice(0, Math.max(0, ended.length - limit))
  }
  return [...over('Complete', successfulJobsHistoryLimit), ...over('Failed', failedJobsHistoryLimit)]
}

function byStart(one: Readonly<Job>, other: Readonly<Job>): number {
  const at = ({ metadata, status }: Readonly<Job>) => Date.parse(status?.startTime ?? metadata.creationTimestamp ?? '')
  return at(one) - at(other) || one.metadata.name.localeCompare(other.metadata.name)
}

interface Due {
  /** The latest scheduled time within the starting deadline. Earlier ones are skipped. */
  readonly atMs?: number
  /** More than MAX_MISSED runs were missed. */
  readonly isFarBehind: boolean
}

const MAX_MISSED = 100
/** Windows in which to search for the latest scheduled time: an hour, a day, a month, five years. */
const LOOKBACK_MS = [1, 24, 24 * 32, 24 * 366 * 5].map((hours) => hours * 3_600_000)

/** Finds the scheduled time that is due. `lastMs` is the last scheduled time that has a Job, or 0. */
function dueStart({ metadata, spec }: Readonly<CronJob>, schedule: Schedule, lastMs: number, nowMs: number): Due {
  const createdMs = Date.parse(metadata.creationTimestamp ?? '') || nowMs
  const { startingDeadlineSeconds: seconds } = spec
  const fromMs = Math.max(lastMs || createdMs, seconds === undefined ? 0 : nowMs - seconds * 1_000)
  if (schedule.everyMs !== undefined) return dueInterval(schedule.everyMs, lastMs || createdMs, fromMs, nowMs)
  const starts = startsBetween(schedule, fromMs, nowMs, MAX_MISSED + 1)
  const isFarBehind = starts.length > MAX_MISSED
  const atMs = isFarBehind ? latest(schedule, nowMs) : starts.at(-1)
  return { isFarBehind, ...(atMs !== undefined && { atMs }) }
}

function dueInterval(everyMs: number, baseMs: number, fromMs: number, nowMs: number): Due {
  const count = Math.floor((nowMs - baseMs) / everyMs)
  const atMs = baseMs + count * everyMs
  const isFarBehind = (nowMs - fromMs) / everyMs > MAX_MISSED
  return count > 0 && atMs > fromMs ? { atMs, isFarBehind } : { isFarBehind: false }
}

function latest(schedule: Schedule, nowMs: number): number | undefined {
  for (const backMs of LOOKBACK_MS) {
    const found = startsBetween(schedule, nowMs - backMs, nowMs, Number.POSITIVE_INFINITY).at(-1)
    if (found !== undefined) return found
  }
  return undefined
}

function startsBetween(schedule: Schedule, afterMs: number, untilMs: number, max: number): number[] {
  const starts: number[] = []
  let next = schedule.next(afterMs)
  while (next !== undefined && next <= untilMs && starts.length < max) {
    starts.push(next)
    next = schedule.next(next)
  }
  return starts
}
