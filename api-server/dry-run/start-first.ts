/** Predicts whether the drain controller would start a pod's replacement before it stops the pod. */
import { canStartFirst } from '../../controllers/drain/start-first.ts'
import type { ApiObject, Kind, RelatedObjects } from '../../crds/kind/kind.ts'
import { PersistentVolumeClaim, type Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { budgetSelects } from '../../lib/workloads/disruption.ts'

/** `related` reads the pod's namespace. Only the controller finds out whether the replacement fits on a machine. */
export function wouldStartFirst(pod: Readonly<Pod>, { find, list }: RelatedObjects): boolean {
  const findClaim = (key: string) => find(PersistentVolumeClaim as Kind, key.slice(key.indexOf('/') + 1))
  const budgets = list(PodDisruptionBudget as Kind).filter((budget) => budgetSelects(budget, pod as ApiObject))
  return canStartFirst(pod, {
    find,
    claims: { get: (key) => findClaim(key) as PersistentVolumeClaim | undefined },
    budgets: budgets as PodDisruptionBudget[],
    replicas: [],
  })
}
