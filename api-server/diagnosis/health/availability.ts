/** Marks unhealthy workloads as down or degraded. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { Machine, Pod, PodDisruptionBudget, type StatefulSet, Unit } from '../../../crds/index.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { parseValidUnit } from '../../../crds/unit/unit-trigger.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isStateful, judgeReplicas, type Replicas } from '../../../lib/domain/workloads/availability.ts'
import { budgetSelects } from '../../../lib/domain/workloads/disruption.ts'
import { isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isUnitAvailable } from '../../../lib/domain/workloads/unit-state.ts'
import { listOwnedCandidates } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { isOfKind } from './result.ts'

/** For a pod workload or a set of units. */
export async function withReplicaAvailability(
  set: PartialObject,
  assessment: Assessment,
  counts: Pick<Replicas, 'desired' | 'available'>,
  view: View,
): Promise<Assessment> {
  if (assessment.health === 'healthy') return assessment
  const budgets = isStateful(set) ? await findBudgets(set, view) : []
  const statuses = budgets.map(({ status }) => status ?? {})
  const { isDown, isDegraded, quorum, mayLackShard } = judgeReplicas({ ...counts, set, budgets: statuses })
  const marked: Assessment = { ...assessment, isDown, isDegraded }
  if (assessment.health !== 'failed') return marked
  if (quorum) return { ...marked, verdict: `${marked.verdict}, and its disruption budget needs ${quorum}` }
  if (!mayLackShard) return marked
  return { ...marked, because: [...marked.because, 'if its members are shards, a part of its data is unavailable'] }
}

async function findBudgets(set: PartialObject, view: View): Promise<Readonly<PodDisruptionBudget>[]> {
  const members = isOfKind(set, Unit)
    ? await listOwnedCandidates(set, Unit, view)
    : [{ metadata: { name: set.metadata.name, labels: (set as StatefulSet).spec.template.metadata?.labels ?? {} } }]
  return view
    .list<PodDisruptionBudget>(PodDisruptionBudget, set.metadata.namespace ?? UNITS_NAMESPACE)
    .filter((budget) => members.some((member) => budgetSelects(budget, member)))
}

/** For the kinds that have no replicas to count. A task that has failed is not down, because it serves nothing. */
export function isSingletonDown(object: PartialObject, { health, cause }: Assessment): boolean {
  if (health === 'healthy' || (health === 'failed' && isOneShot(object))) return false
  if (isOfKind(object, Machine)) return !isMachineReady(object as Machine)
  if (isOfKind(object, Pod)) return !isPodAvailable(object as Pod)
  if (!isOfKind(object, Unit)) return false
  const unit = object as Unit
  if (isParent(unit) || unit.spec.desiredState !== 'launched') return false
  // A unit in a crash loop is active for a moment after each start.
  return !isUnitAvailable(unit) || cause?.reason === 'CrashLoop'
}

function isOneShot(object: PartialObject): boolean {
  if (isOfKind(object, Pod)) return isTerminal(object as Pod) && (object as Pod).spec.restartPolicy !== 'Always'
  return isOfKind(object, Unit) && parseValidUnit((object as Unit).spec)?.last('Service', 'Type') === 'oneshot'
}
