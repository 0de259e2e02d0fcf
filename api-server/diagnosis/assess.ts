/** Dispatches an object to the health check of its kind. */

import {
  CronJob,
  Job,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  Service,
  Unit,
  UpdatePolicy,
  Upgrade,
  VolumeTransfer,
} from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import type { Assessment } from '../../lib/diagnosis/report.ts'
import { assessAutoscaler } from './health/autoscaler.ts'
import { assessCronJob } from './health/cron-job.ts'
import { assessByConditions } from './health/custom-resource.ts'
import {
  assessDeletion,
  assessNamespaceContent,
  awaitsNamespaceDeletion,
  suggestFinalizerRemoval,
} from './health/deletion.ts'
import { assessTransfer } from './health/drain.ts'
import { assessIngress } from './health/ingress.ts'
import { assessJob } from './health/job.ts'
import { assessMachine, assessUpdatePolicy } from './health/machine.ts'
import { assessPod } from './health/pod.ts'
import { assessReceiver } from './health/receiver.ts'
import { HEALTHY, isOfKind, STUCK_TERMINATING, toBriefAssessment, toObjectRef } from './health/result.ts'
import { assessService } from './health/service.ts'
import { assessUnit } from './health/unit.ts'
import { assessUpgrade } from './health/upgrade.ts'
import { assessClaim, assessVolume } from './health/volume.ts'
import { assessWorkload } from './health/workload.ts'
import { WORKLOADS } from './owners.ts'
import { hasStandardConditions } from './standard-conditions.ts'
import type { PartialObject, View } from './view.ts'

type Check = (object: never, view: View) => Assessment | Promise<Assessment>

const CHECKS: readonly (readonly [Kind, Check])[] = [
  [Machine, assessMachine],
  [UpdatePolicy, assessUpdatePolicy],
  [Upgrade, assessUpgrade],
  [PersistentVolume, assessVolume],
  [PersistentVolumeClaim, assessClaim],
  [Unit, assessUnit],
  [CronJob, assessCronJob],
  [Job, assessJob],
  ...WORKLOADS.filter((kind) => kind.group !== Job.group).map((kind) => [kind, assessWorkload] as const),
  [Pod, assessPod],
  [HorizontalPodAutoscaler, assessAutoscaler],
  [Service, assessService],
  [Ingress, assessIngress],
]

/** The kinds that have health checks, likely root causes first. */
export const CHECKED_KINDS: readonly Kind[] = CHECKS.map(([kind]) => kind)

export async function assess(object: PartialObject, view: View): Promise<Assessment> {
  // The deletion of a pod or unit also depends on its machine, which their own checks cover.
  const isOnMachine = isOfKind(object, Pod) || isOfKind(object, Unit)
  if (object.metadata.deletionTimestamp && !isOnMachine) return await assessDeletion(object, view)
  if (awaitsNamespaceDeletion(object, view)) return assessNamespaceContent(object)
  const [, check] = CHECKS.find(([kind]) => isOfKind(object, kind)) ?? []
  if (check) {
    const assessment = await check(object as never, view)
    if (assessment.cause?.reason !== STUCK_TERMINATING || !object.metadata.deletionTimestamp) return assessment
    return { ...assessment, next: [...assessment.next, ...suggestFinalizerRemoval(object, view)] }
  }
  if (isOfKind(object, NotificationReceiver)) return assessReceiver(object as NotificationReceiver, view)
  if (isOfKind(object, VolumeTransfer)) return assessTransfer(object as VolumeTransfer)
  const kind = view.findKind(toObjectRef(object))
  if (kind && hasStandardConditions(kind)) return assessByConditions(object as ApiObject, kind, view)
  return toBriefAssessment(object, 'exists; its kind has no health checks', HEALTHY)
}
