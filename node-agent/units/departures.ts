/** Delays the stop or restart of a unit until its Services have stopped sending it connections. */
import { type IsInRotation, MAX_DEPARTURE_MS } from '../services/departures.ts'
import type { Action } from './plan.ts'

export interface Deferral {
  /** The actions to apply now. */
  readonly due: readonly Action[]
  /** By UID, since when each deferred unit has waited. Its status reports it as stopping, which withdraws its endpoint. */
  readonly departingSinceMs: ReadonlyMap<string, number>
}

/** Also defers the installation of new files, so that a reverted change leaves the running unit alone. */
export function deferDepartures(
  actions: readonly Action[],
  previous: Deferral['departingSinceMs'],
  isInRotation: IsInRotation,
  nowMs: number,
): Deferral {
  const departingSinceMs = new Map<string, number>()
  for (const { do: verb, uid } of actions) {
    if (verb !== 'stop' && verb !== 'restart') continue
    const sinceMs = previous.get(uid) ?? nowMs
    if (nowMs - sinceMs < MAX_DEPARTURE_MS && isInRotation(uid)) departingSinceMs.set(uid, sinceMs)
  }
  const due = actions.filter((action) => action.do === 'keep' || !departingSinceMs.has(action.uid))
  return { due, departingSinceMs }
}
