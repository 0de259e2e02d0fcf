/** Predicts the effects of a write to a Pod or a workload. */

import { asUnits } from '../../controllers/scheduler/pods.ts'
import { findNewReplicaSet } from '../../controllers/workloads/deployment/plan.ts'
import { limitsOf } from '../../controllers/workloads/deployment/sizes.ts'
import type { ApiObject, Change, Kind } from '../../crds/kind/kind.ts'
import { findBlockingField } from '../../crds/kubernetes/fields/index.ts'
import { type Deployment, type Pod, ReplicaSet } from '../../crds/kubernetes/index.ts'
import { podName } from '../../lib/domain/workloads/draining-pods.ts'
import { controllerUid, ownerReference } from '../../lib/domain/workloads/owner-references.ts'
import { isCountedAsActive } from '../../lib/domain/workloads/replacement.ts'
import { describeEffects, type Effect, effectOf, explainUnschedulable, listed } from './effects.ts'
import type { StoreView } from './predictor.ts'
import { type PlacementSimulator, storageIn } from './simulator.ts'

/** At most this many new pods are simulated. */
const MAX_NEW = 50

export function predictPodWrite(
  { before, after }: Change,
  places: PlacementSimulator,
  store: StoreView,
): readonly string[] {
  if (before && after) return []
  const blockingField = after && findBlockingField((after as unknown as Pod).spec, ['spec'])
  if (after && blockingField) return [`pod ${after.metadata.name} would wait because of ${blockingField}`]
  return describeEffects(
    after ? predictStarts([after as unknown as Pod], places, store) : predictStops([before as unknown as Pod]),
  )
}

/** Predicts the deletion of a workload: its pods stop, including those of a Deployment's ReplicaSets. */
export function predictWorkloadDeletion(
  owner: Readonly<ApiObject>,
  places: PlacementSimulator,
  store: StoreView,
): readonly string[] {
  const owners = owner.kind === 'Deployment' ? setsOf(owner, store) : [owner]
  return describeEffects(predictStops(owners.flatMap((controllerRef) => podsOf(controllerRef, places, store))))
}

export function predictDeploymentWrite(
  { after }: Change,
  places: PlacementSimulator,
  store: StoreView,
): readonly string[] {
  const deployment = after as unknown as Readonly<Deployment>
  const sets = setsOf(deployment as unknown as ApiObject, store) as unknown as Readonly<ReplicaSet>[]
  const newest = findNewReplicaSet(deployment, sets)
  const pods = (set: Readonly<ReplicaSet>) => podsOf(set as unknown as ApiObject, places, store)
  const old = sets.filter((set) => set !== newest).flatMap(pods)
  const { desired, unavailable } = limitsOf(deployment)
  const missing = desired - old.length - (newest ? pods(newest).length : 0)
  if (old.length === 0 && missing < 0) return [`would stop ${counted(-missing)}`]
  const replaced = old.length > 0 ? [replacement(deployment, old.length)] : []
  const blockingField = findBlockingField(deployment.spec.template.spec ?? {}, ['spec', 'template', 'spec'])
  if (blockingField && (old.length > 0 || missing > 0))
    return [...replaced, `new pods would wait because of ${blockingField}`]
  // The pods that may be unavailable during the rollout free their capacity.
  const leaving = old.slice(0, unavailable)
  const incoming = predictStarts(
    podsFor(deployment, old.length > 0 && missing <= 0 ? 1 : missing),
    places,
    store,
    leaving,
  )
  // Replacement pods are reported only if they are unschedulable.
  const reportable = missing > 0 ? incoming : incoming.filter((effect) => effect.do === 'wait')
  return [...replaced, ...describeNewPods(reportable)]
}

/** Reports new pods by count, because their names are not known yet. */
function describeNewPods(effects: readonly Effect[]): string[] {
  const onMachine = new Map<string, number>()
  for (const effect of effects)
    if (effect.do !== 'wait') onMachine.set(effect.machine, (onMachine.get(effect.machine) ?? 0) + 1)
  const places = Array.from(onMachine, ([machine, count]) => `${counted(count)} on ${machine}`)
  const waiting = effects.flatMap((effect) => (effect.do === 'wait' ? effect : []))
  return [
    ...(places.length > 0 ? [`would start ${listed(places)}`] : []),
    ...waiting.slice(0, 1).map(({ why }) => `${counted(waiting.length)} would wait: ${explainUnschedulable(why)}`),
  ]
}

function replacement(deployment: Readonly<Deployment>, count: number): string {
  const { unavailable } = limitsOf(deployment)
  const { paused, strategy } = deployment.spec
  const when = paused ? ', once it is resumed' : ''
  if (strategy?.type === 'Recreate') return `would stop ${counted(count)} before the new ones start${when}`
  const pace = unavailable === 0 ? 'none before its successor is ready' : `at most ${unavailable} down at a time`
  return `would replace ${counted(count)}, ${pace}${when}`
}

const counted = (count: number) => (count === 1 ? '1 pod' : `${count} pods`)

function podsFor(deployment: Readonly<Deployment>, count: number): Pod[] {
  const { name, namespace } = deployment.metadata
  const { template } = deployment.spec
  return Array.from({ length: Math.max(0, Math.min(count, MAX_NEW)) }, (_, at) => {
    const ownerReferences = [ownerReference(deployment as unknown as ApiObject)]
    const metadata = { ...template?.metadata, name: `${name}-${at + 1}`, namespace, ownerReferences }
    return { apiVersion: 'v1', kind: 'Pod', metadata, spec: template?.spec } as unknown as Pod
  })
}

function predictStarts(
  pods: readonly Readonly<Pod>[],
  places: PlacementSimulator,
  store: StoreView,
  leaving: readonly Readonly<Pod>[] = [],
): Effect[] {
  const units = asUnits(pods, storageIn(store))
  const found = places.place(units, leaving.map(podName))
  return units.flatMap((unit) => effectOf({ before: undefined, after: unit }, found.get(unit.metadata.name)) ?? [])
}

function predictStops(pods: readonly Readonly<Pod>[]): Effect[] {
  return asUnits(pods).flatMap((unit) => effectOf({ before: unit, after: undefined }, undefined) ?? [])
}

const REPLICA_SET = ReplicaSet as unknown as Kind

function setsOf({ metadata }: Readonly<ApiObject>, store: StoreView): Readonly<ApiObject>[] {
  const isNamedAfter = (name: string) => name.startsWith(`${metadata.name}-`)
  return [...store.list(REPLICA_SET)]
    .filter(({ name, namespace }) => namespace === metadata.namespace && isNamedAfter(name))
    .map((stored) => store.read(stored))
    .filter((set) => controllerUid(set) === metadata.uid)
}

function podsOf({ metadata }: Readonly<ApiObject>, places: PlacementSimulator, store: StoreView): Readonly<Pod>[] {
  const owned = metadata.uid === undefined ? [] : places.ownedBy(metadata.uid)
  const pods = owned.map((stored) => store.read(stored) as unknown as Readonly<Pod>)
  return pods.filter(isCountedAsActive)
}
