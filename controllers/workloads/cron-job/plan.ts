/** Which Jobs a CronJob makes and gives up, and what it says of itself. Pure. */
import { parseSchedule } from '../../../crds/core/cron-schedule.ts'
import type { CronJob, Job } from '../../../crds/core/index.ts'
import type { Saying } from '../../../lib/events.ts'
import { isSameStored } from '../../../lib/json.ts'
import { dueStart } from './schedule.ts'

/** On a Job that the clock made: for which start. */
export const SCHEDULED = 'batch.kubernetes.io/cronjob-scheduled-timestamp'

type Status = NonNullable<CronJob['status']>

export interface Observed {
  readonly cronJob: Readonly<CronJob>
  /** All that it owns: made by the clock or by hand. */
  readonly jobs: readonly Readonly<Job>[]
  readonly nowMs: number
}

export interface Plan {
  /** In this order: what is replaced goes, then the new one comes, then it is written down. */
  readonly remove: readonly Readonly<Job>[]
  readonly createAtMs?: number
  /** What is wrong, or why nothing starts. */
  readonly say: readonly Saying[]
  readonly status: Status
  readonly againAfterMs?: number
}

export function plan(observed: Observed): Plan {
  const { cronJob, jobs, nowMs } = observed
  const running = jobs.filter((job) => endOf(job) === undefined && !job.metadata.deletionTimestamp)
  const status = statusOf(observed, running)
  const idle = { remove: surplusOf(observed), say: [], status }
  if (cronJob.metadata.deletionTimestamp) return { ...idle, remove: [] }
  if (cronJob.spec.suspend) return idle
  const schedule = scheduleOf(cronJob)
  if ('reason' in schedule) return { ...idle, say: [schedule] }
  const lastMs = Date.parse(status.lastScheduleTime ?? '') || 0
  const { atMs, isFarBehind } = dueStart(cronJob, schedule, lastMs, nowMs)
  const nextMs = schedule.everyMs === undefined ? schedule.next(nowMs) : schedule.next(atMs ?? (lastMs || nowMs))
  const again = nextMs === undefined ? {} : { againAfterMs: Math.max(1, nextMs - nowMs) }
  if (atMs === undefined) return { ...idle, ...again }
  const byClock = running.filter(isByClock)
  const { concurrencyPolicy } = cronJob.spec
  if (concurrencyPolicy === 'Forbid' && byClock.length > 0) return { ...idle, ...again, say: [STILL_RUNNING] }
  const replaced = concurrencyPolicy === 'Replace' ? byClock : []
  return {
    ...again,
    remove: [...idle.remove, ...replaced],
    createAtMs: atMs,
    say: isFarBehind ? [FAR_BEHIND] : [],
    status: { ...status, lastScheduleTime: timestamp(atMs) },
  }
}

/** `Complete`, `Failed`, or none while it runs. */
export function endOf({ status }: Readonly<Job>): string | undefined {
  const end = status?.conditions?.find(
    ({ type, status: holds }) => (type === 'Complete' || type === 'Failed') && holds === 'True',
  )
  return end?.type
}

export function reference({ apiVersion, kind, metadata }: Readonly<Job>): NonNullable<Status['active']>[number] {
  const { name, namespace, uid, resourceVersion } = metadata
  return { apiVersion, kind, name, namespace, uid, resourceVersion } as NonNullable<Status['active']>[number]
}

export function timestamp(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
}

const STILL_RUNNING: Saying = {
  type: 'Normal',
  reason: 'JobAlreadyActive',
  message: 'Not starting job because prior execution is running and concurrency policy is Forbid',
}
const FAR_BEHIND: Saying = {
  type: 'Warning',
  reason: 'TooManyMissedTimes',
  message:
    'too many missed start times: only the latest is made up for. Set or decrease .spec.startingDeadlineSeconds or check clock skew',
}

function scheduleOf({ spec }: Readonly<CronJob>) {
  try {
    const schedule = parseSchedule(spec.schedule, spec.timeZone)
    if (typeof schedule !== 'string') return schedule
    return { type: 'Warning', reason: 'UnparseableSchedule', message: `unparseable schedule: ${schedule}` } as const
  } catch {
    // One that was stored before anybody checked it.
    const message = `invalid timeZone: ${JSON.stringify(spec.timeZone)}`
    return { type: 'Warning', reason: 'UnknownTimeZone', message } as const
  }
}

function isByClock({ metadata }: Readonly<Job>): boolean {
  return metadata.annotations?.[SCHEDULED] !== undefined
}

/** What was made counts, whether or not its maker lived to write it down. */
function statusOf({ cronJob, jobs }: Observed, running: readonly Readonly<Job>[]): Status {
  const { lastScheduleTime, lastSuccessfulTime, active = [] } = cronJob.status ?? {}
  const scheduled = latestOf([lastScheduleTime, ...jobs.map(({ metadata }) => metadata.annotations?.[SCHEDULED])])
  const ends = jobs.filter((job) => endOf(job) === 'Complete').map(({ status }) => status?.completionTime)
  const succeeded = latestOf([lastSuccessfulTime, ...ends])
  // A Job's version moves all the time; it is written with the first sight of the Job.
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

/** Those that have ended and are more than the history may hold, the oldest first. */
function surplusOf({ cronJob: { spec }, jobs }: Observed): Readonly<Job>[] {
  const { successfulJobsHistoryLimit, failedJobsHistoryLimit } = spec
  const over = (end: string, limit: number | undefined) => {
    const ended = jobs.filter((job) => endOf(job) === end && !job.metadata.deletionTimestamp)
    return limit === undefined ? [] : ended.toSorted(byStart).slice(0, Math.max(0, ended.length - limit))
  }
  return [...over('Complete', successfulJobsHistoryLimit), ...over('Failed', failedJobsHistoryLimit)]
}

function byStart(one: Readonly<Job>, other: Readonly<Job>): number {
  const at = ({ metadata, status }: Readonly<Job>) => Date.parse(status?.startTime ?? metadata.creationTimestamp ?? '')
  return at(one) - at(other) || one.metadata.name.localeCompare(other.metadata.name)
}

export function isSame(one: Status, other: Status | undefined): boolean {
  return isSameStored(one, other ?? {})
}
