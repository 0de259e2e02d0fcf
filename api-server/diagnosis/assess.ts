/** Assesses an object by the rule of its kind, and by the rules that apply to all kinds. */
import { DNSName } from '../../crds/dns/dns-name.ts'
import { Pod, Subnet, Unit, VolumeTransfer } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import type { Assessment } from '../../lib/domain/diagnosis/report.ts'
import { isSingletonDown } from './health/availability.ts'
import {
  assessDeletion,
  assessNamespaceContent,
  awaitsNamespaceDeletion,
  suggestFinalizerRemoval,
} from './health/deletion.ts'
import { withProgressDeadline } from './health/overdue.ts'
import { withRepeatedFailures } from './health/repeated-failures.ts'
import { HEALTHY, isOfKind, STUCK_TERMINATING, toBriefAssessment, toObjectRef } from './health/result.ts'
import { findRule, RULES } from './rules.ts'
import type { PartialObject, View } from './view.ts'

const OPTIONAL_KINDS: readonly Kind[] = [DNSName, NotificationReceiver, VolumeTransfer, Subnet]

/** The kinds that a caller must be able to list for a complete report, likely root causes first. */
export const CHECKED_KINDS: readonly Kind[] = RULES.map(({ kind }) => kind).filter(
  (kind) => !OPTIONAL_KINDS.includes(kind),
)

export async function assess(object: PartialObject, view: View): Promise<Assessment> {
  // The deletion of a pod or unit also depends on its machine, which their own checks cover.
  const isOnMachine = isOfKind(object, Pod) || isOfKind(object, Unit)
  if (object.metadata.deletionTimestamp && !isOnMachine) return await assessDeletion(object, view)
  if (awaitsNamespaceDeletion(object, view)) return assessNamespaceContent(object)
  const kind = view.findKind(toObjectRef(object))
  const rule = kind && findRule(kind)
  if (rule === undefined) return toBriefAssessment(object, 'exists; its kind has no health checks', HEALTHY)
  const assessment = await rule.assess(object, view)
  if (object.metadata.deletionTimestamp) {
    const removal = assessment.cause?.reason === STUCK_TERMINATING ? suggestFinalizerRemoval(object, view) : []
    return { ...assessment, next: [...assessment.next, ...removal] }
  }
  const isDown = isSingletonDown(object, assessment)
  const current: Assessment = isDown ? { ...assessment, isDown } : assessment
  return await withProgressDeadline(object, await withRepeatedFailures(object, current, view), rule, view)
}
