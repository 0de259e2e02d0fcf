/**
 * The CronJob controller: creates Jobs on a schedule and prunes their history. A Job is named after its scheduled minute,
 * so a controller that crashes cannot start the same run twice.
 */

import { LAST_FAILED_RUN } from '../../../crds/keys/workloads.ts'
import { CronJob, Job } from '../../../crds/kubernetes/index.ts'
import type { Draft } from '../../../lib/client/client.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { finalCondition } from '../job/observed.ts'
import { createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import type { Source } from '../shared/dependents.ts'
import { timestamp } from '../shared/values.ts'
import { lastFailedRun } from './failed-run.ts'
import { plan, SCHEDULED } from './plan.ts'

export interface CronJobOptions extends WorkloadOptions {
  readonly cronJobs: Owners<CronJob>
  readonly jobs: Source<Job>
}

export function createCronJobs(options: CronJobOptions): Runnable {
  return createWorkloadController<CronJob, { jobs: Job }>(options, {
    name: 'cron-job',
    kind: CronJob,
    owners: options.cronJobs,
    owns: {
      jobs: {
        kind: Job,
        source: options.jobs,
        candidates: () => ({}),
        adopts: isScheduledBy,
        retains: () => true,
        eventNoun: 'job',
      },
    },
    plan: (cronJob, { jobs, nowMs, record, patchOwner }) => {
      const { remove, replace = [], createAtMs, events, ...rest } = plan({ cronJob, jobs: jobs.items, nowMs })
      events.forEach(record)
      const start = async (atMs: number): Promise<void> => {
        for (const job of replace) await jobs.delete(job)
        await jobs.create(newJob(cronJob, atMs))
      }
      // A schedule such as `@every 10s` is due again within the minute that names the Job.
      const isDue =
        createAtMs !== undefined && !jobs.items.some(({ metadata }) => metadata.name === jobName(cronJob, createAtMs))
      const starts = isDue ? [() => start(createAtMs)] : []
      const failedRun = JSON.stringify(lastFailedRun(cronJob, jobs.items, isDue ? replace : []))
      if (failedRun !== cronJob.metadata.annotations?.[LAST_FAILED_RUN]) {
        // The history is pruned only after this, and runs start even if admission rejects the annotation.
        const annotate = () => patchOwner({ metadata: { annotations: { [LAST_FAILED_RUN]: failedRun ?? null } } })
        return { writes: [annotate, ...starts], ...rest }
      }
      const writes = [...remove.map((job) => () => jobs.delete(job)), ...starts]
      return { writes, statusFirst: true, statusEvents: finishedJobEvents(cronJob, jobs.items), ...rest }
    },
  })
}

/** A CronJob has no selector. It adopts the Jobs that a CronJob of the same name scheduled. */
function isScheduledBy(cronJob: Readonly<CronJob>, { metadata }: Readonly<Job>): boolean {
  const scheduled = metadata.annotations?.[SCHEDULED]
  return scheduled !== undefined && metadata.name === jobName(cronJob, Date.parse(scheduled))
}

function jobName({ metadata }: Readonly<CronJob>, scheduledMs: number): string {
  return `${metadata.name}-${Math.floor(scheduledMs / 60_000)}`
}

function newJob(cronJob: Readonly<CronJob>, scheduledMs: number): Draft<typeof Job> {
  const { metadata, spec } = cronJob.spec.jobTemplate
  return {
    metadata: {
      name: jobName(cronJob, scheduledMs),
      ...(metadata?.labels && { labels: metadata.labels }),
      annotations: { ...metadata?.annotations, [SCHEDULED]: timestamp(scheduledMs) },
      ownerReferences: [ownerReference(cronJob)],
    },
    spec,
  }
}

/** Reports the Jobs in `status.active` that have finished or disappeared. */
function finishedJobEvents({ status }: Readonly<CronJob>, jobs: readonly Readonly<Job>[]): EventDetails[] {
  return (status?.active ?? []).flatMap(({ name, uid }): EventDetails[] => {
    const job = jobs.find(({ metadata }) => metadata.uid === uid)
    if (job === undefined)
      return [{ type: 'Normal', reason: 'MissingJob', message: `Active job went missing: ${name}` }]
    const condition = finalCondition(job)?.type
    const message = `Saw completed job: ${name}, condition: ${condition}`
    return condition ? [{ type: 'Normal', reason: 'SawCompletedJob', message }] : []
  })
}
