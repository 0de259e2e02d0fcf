/**
 * cron-job: owns the Jobs that CronJobs make by the clock. Reads Jobs. A Job is named after the minute of its start, so that no
 * start happens twice, whoever crashes in between.
 */
import type { Logger } from 'pino'
import { CronJob, Job } from '../../../crds/core/index.ts'
import { isApiError, unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter, Draft } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { Informer } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache, type MutationCache } from '../../mutation-cache.ts'
import { controllerUid, ownerReference } from '../../owner-references.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { endOf, isSame, type Plan, plan, reference, SCHEDULED, timestamp } from './plan.ts'

export interface CronJobOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'update'>
  readonly cronJobs: Pick<Informer<CronJob>, 'get' | 'list' | 'subscribe'>
  readonly jobs: Pick<Informer<Job>, 'get' | 'list' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4

export function createCronJobs(options: CronJobOptions): Runnable {
  const { cronJobs, jobs, client, events, log, clock = systemClock } = options
  const newestJobs = createMutationCache(jobs, controllerUid, clock)
  const newest = createMutationCache(cronJobs, () => undefined, clock)
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const cronJob = cronJobs.get(name) && newest.get(name)
    if (cronJob === undefined) return DONE
    const own = newestJobs.childrenOf(cronJob.metadata.uid ?? '')
    const planned = plan({ cronJob, jobs: own, nowMs: clock.now().getTime() })
    tellEnds(options, cronJob, own)
    for (const saying of planned.say) events.record(cronJob, saying)
    for (const job of planned.remove) await remove(options, cronJob, job, signal)
    const status = await start(options, { cronJob, planned, newestJobs, signal })
    if (!isSame(status, cronJob.status))
      newest.learn(await client.update(CronJob, { ...cronJob, status }, { subresource: 'status', signal }))
    return planned.againAfterMs === undefined ? DONE : { requeueAfterMs: planned.againAfterMs }
  }
  const controller = createController({ name: 'cron-job', reconcile, log, clock, workers: WORKERS })
  const { enqueue } = controller
  return group('cron-job', [controller, followOwned({ owners: cronJobs, owned: jobs, newest: newestJobs, enqueue })])
}

/** Of those that the status still calls active. */
function tellEnds({ events }: CronJobOptions, cronJob: Readonly<CronJob>, own: readonly Readonly<Job>[]): void {
  for (const { name, uid } of cronJob.status?.active ?? []) {
    const job = own.find(({ metadata }) => metadata.uid === uid)
    const end = job && endOf(job)
    const message = `Saw completed job: ${name}, condition: ${end}`
    if (end !== undefined) events.record(cronJob, { type: 'Normal', reason: 'SawCompletedJob', message })
    else if (job === undefined)
      events.record(cronJob, { type: 'Normal', reason: 'MissingJob', message: `Active job went missing: ${name}` })
  }
}

async function remove(
  { client, events }: CronJobOptions,
  cronJob: Readonly<CronJob>,
  { metadata: { name, namespace = '', uid = '' } }: Readonly<Job>,
  signal: AbortSignal,
): Promise<void> {
  const isDone = await unlessChanged(() => client.delete(Job, name, { namespace, uid, signal }))
  if (isDone) events.record(cronJob, { type: 'Normal', reason: 'SuccessfulDelete', message: `Deleted job ${name}` })
}

interface Start {
  readonly cronJob: Readonly<CronJob>
  readonly planned: Plan
  readonly newestJobs: MutationCache<Job>
  readonly signal: AbortSignal
}

/** Makes the Job that is due, if one is; the status that is then true. */
async function start(
  { client, events }: CronJobOptions,
  { cronJob, planned: { createAtMs, remove: removed, status }, newestJobs, signal }: Start,
): Promise<Plan['status']> {
  if (createAtMs === undefined) return status
  const draft = jobFor(cronJob, createAtMs)
  const { name } = draft.metadata
  const left = (status.active ?? []).filter(({ uid }) => !removed.some(({ metadata }) => metadata.uid === uid))
  try {
    const job = await client.create(Job, draft, { namespace: cronJob.metadata.namespace ?? '', signal })
    newestJobs.learn(job)
    events.record(cronJob, { type: 'Normal', reason: 'SuccessfulCreate', message: `Created job ${name}` })
    return { ...status, active: [...left, reference(job)] }
  } catch (error) {
    // It is there: made before a crash and not seen yet, or somebody else's, which a second try would not change.
    const isThere = isApiError(error, 409)
    const isOwn = newestJobs.childrenOf(cronJob.metadata.uid ?? '').some((job) => job.metadata.name === name)
    const message = `Error creating job: ${error instanceof Error ? error.message : error}`
    if (!isThere || !isOwn) events.record(cronJob, { type: 'Warning', reason: 'FailedCreate', message })
    if (!isThere) throw error
    return status
  }
}

function jobFor(cronJob: Readonly<CronJob>, startMs: number): Draft<typeof Job> {
  const { metadata, spec } = cronJob.spec.jobTemplate
  return {
    metadata: {
      name: `${cronJob.metadata.name}-${Math.floor(startMs / 60_000)}`,
      ...(metadata?.labels && { labels: metadata.labels }),
      annotations: { ...metadata?.annotations, [SCHEDULED]: timestamp(startMs) },
      ownerReferences: [ownerReference(cronJob)],
    },
    spec,
  }
}
