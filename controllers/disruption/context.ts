/** Looks up the owners of a PodDisruptionBudget's pods and units in the informers. */

import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Deployment, ReplicaSet, ReplicationController, StatefulSet } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { Informer } from '../../lib/client/informer.ts'
import type { BudgetContext } from '../../lib/domain/workloads/disruption.ts'

export interface BudgetSources {
  readonly units: Pick<Informer<Unit>, 'get'>
  readonly deployments: Pick<Informer<Deployment>, 'get'>
  readonly sets: Pick<Informer<ReplicaSet>, 'get'>
  readonly controllers: Pick<Informer<ReplicationController>, 'get'>
  readonly statefulSets: Pick<Informer<StatefulSet>, 'get'>
}

export function createOwnerLookup(namespace: string, sources: BudgetSources): BudgetContext['find'] {
  const { units, deployments, sets, controllers, statefulSets } = sources
  const owners = new Map<unknown, Pick<Informer<ApiObject>, 'get'>>([
    [Deployment, deployments],
    [ReplicaSet, sets],
    [ReplicationController, controllers],
    [StatefulSet, statefulSets],
    [Unit, units],
  ])
  return (kind: Kind, name) => owners.get(kind)?.get(kind.scope === 'Cluster' ? name : `${namespace}/${name}`)
}
