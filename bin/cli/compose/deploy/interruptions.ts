/** Finds the running services whose containers a plan stops. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { PODS } from '../../../../lib/client/resources.ts'
import { equalsIgnoringNulls } from '../../../../lib/encoding/json.ts'
import { isActive } from '../../../../lib/workloads/pod-state.ts'
import type { Transaction } from '../../objects/atomic/transaction.ts'
import { listServicePods } from '../service-state.ts'
import type { ProjectPlan, ServicePlan } from './plan.ts'
import { isServiceWorkload, objectsOf, podTemplate, serviceName } from './state.ts'

export interface Interruptions {
  readonly restarted: readonly string[]
  readonly removed: readonly string[]
}

/** Compares the templates of the dry run, which also show the changes that no edit of the file has caused. */
export function listInterruptions(plan: ProjectPlan, planned: Transaction['planned']): Interruptions {
  const pods = objectsOf<Pod>(plan.state, PODS).filter((pod) => isActive(pod) && pod.status?.phase === 'Running')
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
