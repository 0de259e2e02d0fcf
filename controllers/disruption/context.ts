/** Collects the objects that a PodDisruptionBudget is evaluated against from the informers. */

import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Deployment, type Pod, ReplicaSet, ReplicationController, StatefulSet } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { type Informer, namespaceOf } from '../../lib/client/informer.ts'
import { type BudgetContext, UNITS_NAMESPACE } from '../../lib/fleet/disruption.ts'

export interface BudgetSources {
  readonly pods: Pick<Informer<Pod>, 'inGroup'>
  readonly units: Pick<Informer<Unit>, 'get' | 'list'>
  readonly deployments: Pick<Informer<Deployment>, 'get'>
  readonly sets: Pick<Informer<ReplicaSet>, 'get'>
  readonly controllers: Pick<Informer<ReplicationController>, 'get'>
  readonly statefulSets: Pick<Informer<StatefulSet>, 'get'>
}

export function getBudgetContext(namespace: string, counted: BudgetSources): BudgetContext {
  const { pods, units, deployments, sets, controllers, statefulSets } = counted
  const owners = new Map<unknown, Pick<Informer<ApiObject>, 'get'>>([
    [Deployment, deployments],
    [ReplicaSet, sets],
    [ReplicationController, controllers],
    [StatefulSet, statefulSets],
    [Unit, units],
  ])
  return {
    pods: pods.inGroup(namespaceOf, namespace),
    units: namespace === UNITS_NAMESPACE ? units.list() : [],
    find: (kind: Kind, name) => owners.get(kind)?.get(kind.scope === 'Cluster' ? name : `${namespace}/${name}`),
  }
}
