/** Keeps a simulator up to date while requests keep arriving, and releases its memory afterward. */
import { limiter } from '../../lib/async/limiter.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import type { StoreView } from './predictor.ts'
import { PlacementSimulator } from './simulator.ts'

export type WithSimulator = <T>(store: StoreView, work: (simulator: PlacementSimulator) => T) => Promise<T>

const FORGET_AFTER_MS = 60_000

export function createSimulatorCache(clock: Pick<Clock, 'now'> = systemClock): WithSimulator {
  let simulator: PlacementSimulator | undefined
  let forgetting: NodeJS.Timeout | undefined
  // Requests are serialized because they share the cache.
  const serialize = limiter(1)
  return (store, work) =>
    serialize(async () => {
      clearTimeout(forgetting)
      simulator ??= new PlacementSimulator()
      try {
        await simulator.sync(store, clock.now())
        return work(simulator)
      } catch (error) {
        // The cache may be partially updated.
        simulator = undefined
        throw error
      } finally {
        forgetting = setTimeout(() => {
          simulator = undefined
        }, FORGET_AFTER_MS).unref()
      }
    })
}
