/** Plans the drains of a whole fleet, through the same lookups as the controller. */
import pino from 'pino'
import { createDrainObserver, type DrainSources } from '../../../../controllers/drain/observe.ts'
import { type Action, type Observed, plan } from '../../../../controllers/drain/plan.ts'
import type { ClusterCache } from '../../../../controllers/scheduler/cache/cluster.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { buildCluster, fitsElsewhere } from '../../../../controllers/scheduler/simulate.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { PersistentVolumeClaim, PodDisruptionBudget } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { createObjectCache } from '../../../../lib/client/informer.ts'

export interface Fleet extends Pick<Observed, 'machines' | 'units' | 'pods' | 'refused' | 'now'> {
  /** No other machine accepts a pod. */
  readonly isFull?: boolean | undefined
  readonly budgets: readonly PodDisruptionBudget[]
  readonly claims?: readonly PersistentVolumeClaim[]
  readonly find?: ReturnType<DrainSources['ownersIn']>
}

const log = pino({ level: 'silent' })
const KINDS = ['machines', 'units', 'pods', 'budgets', 'claims'] as const

export function planFleet(fleet: Fleet): Action[] {
  const caches = Object.fromEntries(KINDS.map((kind) => [kind, createObjectCache(log)]))
  const ownersIn: DrainSources['ownersIn'] = () => fleet.find ?? (() => undefined)
  const { observe } = createDrainObserver({ ownersIn, ...caches } as DrainSources)
  for (const kind of KINDS) caches[kind]?.replace((fleet[kind] ?? []) as unknown as ApiObject[])
  let cluster: ClusterCache | undefined
  const fitsOnOtherMachine = (units: readonly Readonly<Unit>[]): boolean => {
    cluster ??= buildCluster({ ...fleet, units: [...fleet.units, ...asUnits(fleet.pods ?? [])] })
    return fitsElsewhere(units, cluster)
  }
  return plan({ ...fleet, ...observe(), fitsOnOtherMachine, hasDestination: () => !fleet.isFull })
}
