/** Refuses to update a Deployment after `kubectl rollout pause`, because it would keep its old containers. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { hasCurrentTemplate } from '../../../lib/domain/operations/compose/conditions.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { listServicePods } from '../../../lib/domain/operations/compose/service-state.ts'
import { objectsOf, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { isUnchanged, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import type { ProjectPlan } from './plan.ts'

export function requireUnpaused(workloads: readonly ApiObject[]): void {
  const paused = workloads.filter((workload) => specOf(workload).paused === true)
  if (paused.length > 0) throw new ProjectError(paused.map(describePause))
}

/** The workloads that the plan changes, and those that still have pods of an earlier version. */
export function listPendingWorkloads({ state, services }: ProjectPlan, planned: Transaction['planned']): ApiObject[] {
  const pods = objectsOf(state, PODS)
  const isBehind = (workload: ApiObject): boolean =>
    listServicePods(workload, pods).some((pod) => !hasCurrentTemplate(pod, workload))
  const changes = services.flatMap(({ workload }) => planned.get(workload) ?? [])
  return changes.filter((change) => !isUnchanged(change) || isBehind(change.after)).map(({ after }) => after)
}

function describePause(workload: ApiObject): string {
  const { name, namespace } = workload.metadata
  const command = `kubectl rollout resume deployment/${name} -n ${namespace}`
  return `service ${serviceName(workload)}: its rollout is paused; first run: ${command}`
}
