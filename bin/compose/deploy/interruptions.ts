/** Finds the running services whose containers a plan stops, and how long that may take. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { listServicePods } from '../../../lib/domain/operations/compose/service-state.ts'
import { isServiceWorkload, objectsOf, podTemplate, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { isUnchanged, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { equalsIgnoringNulls } from '../../../lib/encoding/json.ts'
import { listDeletions, type ProjectPlan, type ServicePlan } from './plan.ts'

export interface Interruptions {
  readonly restarted: readonly string[]
  readonly removed: readonly string[]
}

/** Compares the templates of the dry run, which also show the changes that no edit of the file has caused. */
export function listInterruptions(plan: ProjectPlan, planned: Transaction['planned']): Interruptions {
  // A container that is starting or stopping belongs to a service that may be up again before the plan is written.
  const pods = objectsOf(plan.state, PODS).filter((pod) => !isTerminal(pod))
  const isRunning = (workload: ApiObject): boolean => listServicePods(workload, pods).length > 0
  const restarts = ({ workload, replaced }: ServicePlan): boolean => {
    const change = planned.get(workload)
    if (change?.before === undefined) return replaced.some(({ object }) => isRunning(object))
    return isRunning(change.before) && !equalsIgnoringNulls(podTemplate(change.before), podTemplate(change.after))
  }
  const removed = plan.obsolete.filter((each) => isServiceWorkload(each) && isRunning(each.object))
  return {
    restarted: plan.services.filter(restarts).map(({ name }) => name),
    removed: removed.flatMap(({ object }) => serviceName(object) ?? []),
  }
}

/** The time to add to the default timeout. Containers may stop one by one, each with its deployed grace period. */
export function estimateExtraTimeMs(plan: ProjectPlan, planned: Transaction['planned']): number {
  const changes = plan.services.flatMap(({ workload }) => planned.get(workload) ?? [])
  const updated = changes.filter((change) => !isUnchanged(change)).flatMap(({ before }) => before ?? [])
  const deleted = listDeletions(plan).map(({ object }) => object)
  const pods = objectsOf(plan.state, PODS)
  const stopping = new Set([...updated, ...deleted].flatMap((workload) => listServicePods(workload, pods)))
  const stopSeconds = [...stopping].reduce((sum, { spec }) => sum + (spec.terminationGracePeriodSeconds ?? 0), 0)
  return stopSeconds * 1_000 + Math.max(0, ...plan.services.map(({ limits }) => limits.extraTimeMs ?? 0))
}
