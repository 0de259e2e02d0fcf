/** The rule for any object that is not in its desired state and has stopped changing, without a known cause. */
import { Machine, Pod, Unit } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import { qualifiedResource } from '../../../crds/kind/kind.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { listOwnedCandidates } from '../owners.ts'
import type { Rule } from '../rules.ts'
import type { PartialObject, View } from '../view.ts'
import { isLeaderMissing } from './control-plane.ts'
import { DAY_MS, failed, isOfKind, lastEditMs, latestMs } from './result.ts'

/** Beyond every grace period of the specific checks. */
const HORIZON_MS = 365 * DAY_MS

export async function withProgressDeadline(
  object: PartialObject,
  assessment: Assessment,
  rule: Rule,
  view: View,
): Promise<Assessment> {
  const { deadline } = rule
  if (assessment.cause || typeof deadline === 'string') return assessment
  const isPending = deadline.isPending?.(object, view) ?? assessment.health === 'progressing'
  if (!isPending || deadline.isExcused?.(object, view) || isLeaderMissing(view)) return assessment
  const changedMs = await findLastChangeMs(object, view)
  if (changedMs === undefined) return assessment
  const stalledMs = view.now.getTime() - changedMs
  if (stalledMs <= deadline.afterMs + (deadline.extraMs?.(object) ?? 0)) return assessment

  // A wait that a specific check will report in its own time, such as a long startup probe, is not cut short.
  const future = view.memoize('future', () => view.at(new Date(view.now.getTime() + HORIZON_MS)))
  if ((await rule.assess(object, future)).cause) return assessment

  const message = `no progress for ${humanDuration(stalledMs)}: it ${assessment.verdict}`
  const failure = failed(object, 'Overdue', message, { since: formatTime(new Date(changedMs)) })
  const { name, namespace } = object.metadata
  const describe = `kubectl describe ${qualifiedResource(rule.kind)} ${name}${namespace ? ` -n ${namespace}` : ''}`
  const next = assessment.next.length > 0 ? assessment.next : [describe]
  return { ...assessment, ...failure, tone: 'bad', next }
}

/** Includes the changes of its unhealthy pods or instances. Undefined if the object has no record of its writes. */
async function findLastChangeMs(object: PartialObject, view: View): Promise<number | undefined> {
  if (view.listWrites(object).length === 0) return undefined
  if (isOfKind(object, Machine)) return lastMachineChangeMs(object as Machine, view)
  const instances = await listOwnedCandidates(object, object.metadata.namespace ? Pod : Unit, view)
  return latestMs(
    [object, ...instances].flatMap((each) => [
      ...view.listWrites(each).map(({ time }) => time),
      findMachineReadyTime(each, view),
    ]),
  )
}

/** Most writes to a Machine's status are unrelated to what it waits for. */
function lastMachineChangeMs(machine: Readonly<Machine>, view: View): number {
  const { conditions = [], drain } = machine.status ?? {}
  const transitionMs = latestMs([drain?.phaseTime, ...conditions.map(({ lastTransitionTime }) => lastTransitionTime)])
  return Math.max(transitionMs, lastEditMs(machine, view))
}

/** A pod or unit cannot change while its machine is down. */
function findMachineReadyTime(object: PartialObject, view: View): string | undefined {
  const { spec } = object as { readonly spec?: { readonly machineName?: string; readonly nodeName?: string } }
  const machine = view.get<Machine>(Machine, undefined, spec?.machineName ?? spec?.nodeName ?? '')
  return findCondition(machine?.status?.conditions, 'Ready')?.lastTransitionTime
}
