/** Finds the limits on disrupting a unit or pod in the informers, for drains and volume moves. */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { type Pod, type PodDisruptionBudget, ReplicaSet, StatefulSet } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { parentName, parentUid } from '../../crds/unit/unit-set.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { findLabelCandidates } from '../../lib/client/label-index.ts'
import { type BudgetContext, scaleFor } from '../../lib/domain/workloads/disruption.ts'
import { listExits } from '../../lib/domain/workloads/exits.ts'
import { createSelectorIndex } from '../selector-index.ts'
import type { BudgetLookups } from './budget.ts'
import { workloadKey } from './last-replica.ts'

export type Indexed<T> = Pick<Informer<T>, 'get' | 'list' | 'inGroup' | 'groups' | 'subscribe'>

/** Returns the budgets that select a unit or pod. */
export type FindBudgets = (member: Readonly<Unit | Pod>) => Readonly<PodDisruptionBudget>[]

/** `budgets` must still be empty. */
export function indexBudgets(budgets: Indexed<PodDisruptionBudget>): FindBudgets {
  const selectors = createSelectorIndex()
  budgets.subscribe((key) => selectors.setSelector(key, budgets.get(key)?.spec?.selector))
  return ({ metadata: { name, namespace = UNITS_NAMESPACE, labels = {} } }) => {
    const keys = selectors.setTarget(name, { namespace, labels })
    selectors.setTarget(name, undefined)
    return keys.toSorted().flatMap((key) => budgets.get(key) ?? [])
  }
}

export interface LookupSources {
  readonly machines: Pick<Informer<Machine>, 'get'>
  readonly units: Indexed<Unit>
  readonly pods: Indexed<Pod>
  readonly findBudgets: FindBudgets
  readonly ownersIn: (namespace: string) => BudgetContext['find']
}

/** Replaces cached objects with what the caller knows about their disruption. */
export interface Overlay {
  unit(cached: Readonly<Unit>): Readonly<Unit>
  /** Whether the pod is about to stop, although the cache does not show that yet. */
  isLeaving(pod: Readonly<Pod>): boolean
}

export function createBudgetLookups(
  { machines, units, pods, findBudgets, ownersIn }: LookupSources,
  overlay: Overlay,
): BudgetLookups {
  return {
    setOf: (unit) => {
      const uid = parentUid(unit)
      const parent = units.get(parentName(unit) ?? '')
      if (uid === undefined || parent?.metadata.uid !== uid) return undefined
      return { parent, children: () => units.inGroup(parentUid, uid).map(overlay.unit) }
    },
    budgetsOf: findBudgets,
    findMachine: machines.get,
    findReplicas: (pod) => {
      const find = ownersIn(pod.metadata.namespace ?? '')
      const scale = scaleFor(pod.metadata, { find })
      if (scale === undefined || overlay.isLeaving(pod) || findBudgets(pod).length > 0) return undefined
      const replicas = pods.inGroup(workloadKey, workloadKey(pod) ?? '')
      return {
        desired: scale.replicas - countExited(pod, find),
        pods: replicas.filter((replica) => !overlay.isLeaving(replica)),
      }
    },
    contextOf: ({ spec }) => {
      const inNamespace = findLabelCandidates(pods, [spec?.selector]).filter(
        ({ metadata }) => metadata.namespace === UNITS_NAMESPACE,
      )
      return {
        find: ownersIn(UNITS_NAMESPACE),
        findMachine: machines.get,
        units: findLabelCandidates(units, [spec?.selector]).map(overlay.unit),
        pods: inNamespace as unknown as ApiObject[],
      }
    },
  }
}

/** No replacement will start for these replicas of the pod's workload. */
function countExited({ metadata }: Readonly<Pod>, find: BudgetContext['find']): number {
  const owner = controllerOf(metadata)
  const kind = [ReplicaSet, StatefulSet].find((each) => each.kind === owner?.kind)
  const set = owner && kind && find(kind, owner.name)
  return set ? listExits(set).length : 0
}
