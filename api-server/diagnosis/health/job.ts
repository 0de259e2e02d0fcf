/** The health of a Job. */

import { conditionOf } from '../../../controllers/workloads/job/observed.ts'
import type { Job } from '../../../crds/index.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { hasExitedByItself } from '../../../lib/domain/workloads/exits.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { findTopOwner } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { withStartCommand } from './exits.ts'
import {
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  PROGRESSING,
  toBriefAssessment,
  toObjectRef,
} from './result.ts'
import { assessWithPods, type CheckedPod, checkOwnedPods, findCreateFailure } from './workload.ts'

export const createdMs = ({ metadata }: PartialObject): number => Date.parse(metadata.creationTimestamp ?? '')

/** A Job that is still retrying has not failed, unless one of its live pods has. */
export async function assessJob(job: Readonly<Job>, view: View): Promise<Assessment> {
  if (conditionOf(job, 'Complete')) return toBriefAssessment(job, 'has completed', HEALTHY)
  if (job.spec.suspend && isComposeObject(job)) return toBriefAssessment(job, 'is stopped', HEALTHY)
  const pods = (await checkOwnedPods(job, view)).sort((a, b) => createdMs(b.pod) - createdMs(a.pod))
  const end = conditionOf(job, 'Failed')
  if (end)
    return assessWithPods(
      job,
      `has failed: ${end.reason}`,
      withStartCommand(checkFailedJob(job, pods, view), job),
      pods,
      view,
    )
  if (job.spec.suspend) return toBriefAssessment(job, 'is suspended', HEALTHY)
  const { active = 0, succeeded = 0, failed: failures = 0 } = job.status ?? {}
  const exited = firstFailure(pods.filter(({ pod }) => hasExitedByItself(pod)))
  const result =
    (exited && withStartCommand(exited, job)) ??
    firstFailure(pods.filter(({ pod }) => !isTerminal(pod))) ??
    (active === 0 && pods.length === 0 ? await findCreateFailure(job, view) : undefined) ??
    PROGRESSING
  const verdict = `has not completed: ${active} active, ${succeeded} succeeded, ${failures} failed`
  return assessWithPods(job, verdict, result, pods, view)
}

function checkFailedJob(job: Readonly<Job>, pods: readonly CheckedPod[], view: View): HealthResult {
  const { reason = 'Failed', message = '', lastTransitionTime } = conditionOf(job, 'Failed') ?? {}
  const details = { since: lastTransitionTime ?? undefined, inputs: [toObjectRef(findTopOwner(job, view))] }
  // The pods of a Job that exceeds its deadline are killed, so their exit codes are not the cause.
  return (reason === 'DeadlineExceeded' ? undefined : firstFailure(pods)) ?? failed(job, reason, message, details)
}
