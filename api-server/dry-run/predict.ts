/**
 * Predicts the effects of a dry-run write with the controllers' own rules: which units and pods would start, restart,
 * move or stop. It writes nothing, and caches the cluster state while requests keep arriving.
 */
import { APPS, BATCH, Deployment, Machine, Pod, Unit } from '../../crds/index.ts'
import type { Change, Kind } from '../../crds/kind/kind.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { predictMachineWrite } from './machines.ts'
import { predictDeploymentWrite, predictPodWrite, predictWorkloadDeletion } from './pods.ts'
import type { Predictor, StoreView } from './predictor.ts'
import type { PlacementSimulator } from './simulator.ts'
import { createSimulatorCache } from './simulator-cache.ts'
import { predictUnitWrite } from './units.ts'

const WORKLOAD_KINDS: ReadonlySet<Kind> = new Set([...APPS, ...BATCH])

export function createPredictor(clock: Pick<Clock, 'now'> = systemClock): Predictor {
  const withSimulator = createSimulatorCache(clock)
  return async (change, store) =>
    isPredictable(change) ? await withSimulator(store, (places) => predict(change, places, store)) : []
}

const is = (kind: Kind, other: unknown) => kind === other

function isPredictable({ kind, after }: Change): boolean {
  if (after === undefined) return is(kind, Unit) || is(kind, Pod) || WORKLOAD_KINDS.has(kind)
  return is(kind, Unit) || is(kind, Pod) || is(kind, Deployment) || is(kind, Machine)
}

function predict(change: Change, places: PlacementSimulator, store: StoreView): readonly string[] {
  const { kind, before, after } = change
  if (is(kind, Unit))
    return predictUnitWrite({ before: before as unknown as Unit, after: after as unknown as Unit }, places, store)
  if (is(kind, Pod)) return predictPodWrite(change, places, store)
  if (is(kind, Machine)) return predictMachineWrite(change, places, store)
  if (after !== undefined) return predictDeploymentWrite(change, places, store)
  return before ? predictWorkloadDeletion(before, places, store) : []
}
