/** Remembers a CronJob's last failed run when its Job does not remain as evidence. Pure. */

import type { ValueOf } from '../../../crds/keys/json/key.ts'
import { FailedRunJson } from '../../../crds/keys/json/workloads.ts'
import type { CronJob, Job } from '../../../crds/kubernetes/index.ts'
import { conditionOf } from '../job/observed.ts'
import { computeHash } from '../shared/template-hash.ts'

export type FailedRun = ValueOf<typeof FailedRunJson>

const REPLACED = {
  reason: 'Replaced',
  message: 'it was still running when the next run was due, and concurrencyPolicy is Replace',
}

/** Whole templates cannot be compared, because admission adds to those of Jobs. */
export function hashContainers(spec: CronJob['spec']['jobTemplate']['spec']): string {
  const { initContainers = [], containers = [] } = spec?.template?.spec ?? {}
  const programs = [...initContainers, ...containers].map(({ image, command, args, env }) => [
    image,
    command,
    args,
    env,
  ])
  return computeHash(JSON.stringify(programs))
}

/** The run to record, or undefined once a later one has succeeded. `replaced` are the Jobs about to be stopped. */
export function lastFailedRun(
  cronJob: Readonly<CronJob>,
  jobs: readonly Readonly<Job>[],
  replaced: readonly Readonly<Job>[],
): FailedRun | undefined {
  const runs = jobs.flatMap((job): FailedRun[] => {
    const expires = job.spec.ttlSecondsAfterFinished !== undefined || cronJob.spec.failedJobsHistoryLimit === 0
    const end = replaced.includes(job) ? REPLACED : expires ? conditionOf(job, 'Failed') : undefined
    if (end === undefined) return []
    const { name, creationTimestamp } = job.metadata
    const { reason = 'Failed', message = '' } = end
    return [
      { job: name, createdAt: creationTimestamp ?? '', reason, message, containersHash: hashContainers(job.spec) },
    ]
  })
  const succeededMs = Date.parse(cronJob.status?.lastSuccessfulTime ?? '') || 0
  const [newest] = [FailedRunJson.read(cronJob) ?? [], runs]
    .flat()
    .toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt))
  return newest && Date.parse(newest.createdAt) >= succeededMs ? newest : undefined
}
