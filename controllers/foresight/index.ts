/**
 * Predicts the effects of a dry-run write with the controllers' own rules: which units and pods would start, restart,
 * move or stop. It writes nothing, and caches the cluster state while requests keep arriving.
 */
import { APPS, BATCH, Deployment, Machine, Pod, Unit } from '../../crds/index.ts'
import type { Change, Kind } from '../../crds/kind.ts'
import { type Clock, systemClock } from '../../lib/clock.ts'
import type { Foresight, Stock } from '../../lib/foresight.ts'
import { foreseeMachine } from './machines.ts'
import { Places } from './places.ts'
import { foreseeDeployment, foreseeEnd, foreseePod } from './pods.ts'
import { foreseeUnit } from './units.ts'

const FORGET_AFTER_MS = 60_000
const MAKERS: ReadonlySet<Kind> = new Set([...APPS, ...BATCH])

export function createForesight(clock: Pick<Clock, 'now'> = systemClock): Foresight {
  let places: Places | undefined
  let forgetting: NodeJS.Timeout | undefined
  let turn: Promise<unknown> = Promise.resolve()
  const answer = async (change: Change, stock: Stock): Promise<readonly string[]> => {
    clearTimeout(forgetting)
    places ??= new Places()
    try {
      await places.learn(stock, clock.now())
      return foresee(change, places, stock)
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
  return (change, stock) => {
    if (!isForeseen(change)) return Promise.resolve([])
    // Requests are serialized because they share the cache.
    const answered = turn.then(() => answer(change, stock))
    turn = answered.catch(() => undefined)
    return answered
  }
}

const is = (kind: Kind, other: unknown) => kind === other

function isForeseen({ kind, after }: Change): boolean {
  if (after === undefined) return is(kind, Unit) || is(kind, Pod) || MAKERS.has(kind)
  return is(kind, Unit) || is(kind, Pod) || is(kind, Deployment) || is(kind, Machine)
}

function foresee(change: Change, places: Places, stock: Stock): readonly string[] {
  const { kind, before, after } = change
  if (is(kind, Unit))
    return foreseeUnit({ before: before as unknown as Unit, after: after as unknown as Unit }, places, stock)
  if (is(kind, Pod)) return foreseePod(change, places, stock)
  if (is(kind, Machine)) return foreseeMachine(change, places, stock)
  if (after !== undefined) return foreseeDeployment(change, places, stock)
  return before ? foreseeEnd(before, places, stock) : []
}
