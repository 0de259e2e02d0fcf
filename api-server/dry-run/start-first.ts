/** Predicts whether the drain controller would start a pod's replacement before it stops the pod. */
import { workloadKey } from '../../controllers/drain/last-replica.ts'
import { canStartFirst } from '../../controllers/drain/start-first.ts'
import type { ApiObject, Kind, RelatedObjects } from '../../crds/kind/kind.ts'
import { PersistentVolumeClaim, Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { budgetSelects } from '../../lib/domain/workloads/disruption.ts'
import { isReplica } from '../../lib/domain/workloads/replacement.ts'

const TEMPLATE_HASH = 'pod-template-hash'

/** `related` reads the pod's namespace. */
export function wouldStartFirst(pod: Readonly<Pod>, { find, list }: RelatedObjects): boolean {
  if (!isReplica(pod)) return false
  const findClaim = (key: string) => find(PersistentVolumeClaim as Kind, key.slice(key.indexOf('/') + 1))
  const budgets = list(PodDisruptionBudget as Kind).filter((budget) => budgetSelects(budget, pod as ApiObject))
  const hash = pod.metadata.labels?.[TEMPLATE_HASH]
  const peers = list(Pod as Kind, ({ labels }) => labels?.[TEMPLATE_HASH] === hash) as Pod[]
  return canStartFirst(pod, {
    find,
    claims: { get: (key) => findClaim(key) as PersistentVolumeClaim | undefined },
    budgets: budgets as PodDisruptionBudget[],
    replicas: peers.filter((peer) => workloadKey(peer) === workloadKey(pod)),
  })
}
