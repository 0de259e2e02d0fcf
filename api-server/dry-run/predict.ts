/**
 * Predicts the effects of a dry-run write with the controllers' own rules: which units and pods would start, restart,
 * move or stop. It writes nothing, and caches the cluster state while requests keep arriving.
 */
import { APPS, BATCH, Deployment, Machine, Pod, Unit } from '../../crds/index.ts'
import type { Change, Kind } from '../../crds/kind/kind.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { predictMachineWrite } from './machines.ts'
import { predictDeploymentWrite, predictPodWrite, predictWorkloadDeletion } from './pods.ts'
import type { Predictor, StoreView } from './predictor.ts'
import { PlacementSimulator } from './simulator.ts'
import { predictUnitWrite } from './units.ts'

const FORGET_AFTER_MS = 60_000
const WORKLOAD_KINDS: ReadonlySet<Kind> = new Set([...APPS, ...BATCH])

export function createPredictor(clock: Pick<Clock, 'now'> = systemClock): Predictor {
  let places: PlacementSimulator | undefined
  let forgetting: NodeJS.Timeout | undefined
  const serialize = limiter(1)
  const answer = async (change: Change, store: StoreView): Promise<readonly string[]> => {
    clearTimeout(forgetting)
    places ??= new PlacementSimulator()
    try {
      await places.sync(store, clock.now())
      return predict(change, places, store)
    } catch (error) {
      // The cache may be partially updated.
      places = undefined
      throw error
    } finally {
      forgetting = setTimeout(() => {
        places = undefined
      }, FORGET_AFTER_MS).unref()
    }
  }
  return (change, store) => {
    if (!isPredictable(change)) return Promise.resolve([])
    // Requests are serialized because they share the cache.
    return serialize(() => answer(change, store))
  }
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
