import type { Pod } from '../../../crds/kubernetes/index.ts'

/** The pod as a replica that has been displaced from its machine, which is still lost. */
export function asAbandoned(pod: Readonly<Pod>): Pod {
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'set', uid: 'set', controller: true }]
  const conditions = [
    { type: 'Ready', status: 'False' as const, reason: 'NodeLost' },
    { type: 'DisruptionTarget', status: 'True' as const, reason: 'DeletionByTaintManager' },
  ]
  return {
    ...pod,
    metadata: { ...pod.metadata, ownerReferences },
    status: { ...pod.status, phase: 'Unknown', conditions },
  }
}
