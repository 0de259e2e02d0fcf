/** The definition of down and degraded for a set of replicas. The diagnosis and the simulation share it. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { StatefulSet } from '../../../crds/kubernetes/index.ts'
import { declaresReplicas } from '../../../crds/kubernetes/replicated-claims.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { hasDurableState } from '../backups/state-directories.ts'

type Owner = Pick<ApiObject, 'kind' | 'metadata'>

export interface Replicas {
  /** Undefined if the kind of the owner is unknown. It is then assumed to be stateful. */
  readonly set: Owner | undefined
  readonly desired: number
  readonly available: number
  /** The status of each PodDisruptionBudget that selects them. */
  readonly budgets: readonly { currentHealthy?: number | undefined; desiredHealthy?: number | undefined }[]
}

export interface ReplicaAvailability {
  readonly isDown?: true
  readonly isDegraded?: true
  /** Set if it is down although some members run: the number that it needs. */
  readonly quorum?: number
  /** Set if it is degraded, and nothing says that the other members can serve the data of a missing one. */
  readonly mayLackShard?: true
}

/** A budget is the only statement of how many members a stateful application needs, so it counts as the quorum. */
export function judgeReplicas({ set, desired, available, budgets }: Replicas): ReplicaAvailability {
  if (available >= desired) return {}
  if (available === 0) return { isDown: true }
  if (set && !isStateful(set)) return { isDegraded: true }
  for (const { currentHealthy = 0, desiredHealthy = 0 } of budgets)
    if (currentHealthy < desiredHealthy) return { isDown: true, quorum: desiredHealthy }
  const mayLackShard = budgets.length === 0 && (set === undefined || mayHaveShards(set))
  return mayLackShard ? { isDegraded: true, mayLackShard } : { isDegraded: true }
}

/** In any other set, one replica can stand in for all others. */
export function isStateful(set: Owner): boolean {
  return set.kind === 'StatefulSet' || (set.kind === 'Unit' && hasDurableState(set as Unit))
}

function mayHaveShards(stateful: Owner): boolean {
  if (stateful.kind === 'Unit') return true
  const set = stateful as StatefulSet
  const { volumeClaimTemplates = [], template } = set.spec
  const hasData = volumeClaimTemplates.length > 0 || (template.spec?.volumes ?? []).some(({ hostPath }) => hostPath)
  return hasData && !declaresReplicas(set)
}
