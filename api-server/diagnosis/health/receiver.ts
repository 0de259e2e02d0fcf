/** The health of a NotificationReceiver, from the result of its last request. */
import type { NotificationReceiver } from '../../../crds/notification/receiver.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import type { View } from '../view.ts'
import { APPLY_GRACE_MS, afterGrace, failed, HEALTHY, toBriefAssessment } from './result.ts'

export function assessReceiver(receiver: Readonly<NotificationReceiver>, view: View): Assessment {
  const ready = findCondition(receiver.status?.conditions, 'Ready')
  if (ready?.status !== 'False') return toBriefAssessment(receiver, 'has no failed request', HEALTHY)
  const failure = failed(receiver, ready.reason, ready.message, { since: ready.lastTransitionTime, inputs: [] })
  const next = [`flotilla notify test ${receiver.metadata.name}`, 'to replace its URLs, repeat "flotilla notify add"']
  const assessment = toBriefAssessment(receiver, 'is failing', afterGrace(failure, APPLY_GRACE_MS, view), next)
  return { ...assessment, because: (receiver.status?.rejected ?? []).map((message) => `rejected: ${message}`) }
}
