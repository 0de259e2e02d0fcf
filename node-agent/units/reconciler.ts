/**
 * The machine's reconcile loop: observe, plan, apply. One pass covers all units and all pending changes. Passes are
 * idempotent and never overlap.
 *
 * Owns everything that the driver has installed. Reads the Units scheduled here and writes their holder through
 * `claims`. The status writer reports the rest of the status.
 */
import type { Result } from '../../lib/controller/controller.ts'
import { AGAIN, type Loop } from '../../lib/controller/loop.ts'
import { DEPARTURE_POLL_MS, type IsInRotation } from '../services/departures.ts'
import type { StateGate } from '../state-copies/gate.ts'
import type { AgentState } from './agent-state.ts'
import { type ApplyDeps, apply } from './apply.ts'
import type { BoundUnits } from './bound-units.ts'
import type { Claims } from './claims.ts'
import { deferDepartures } from './departures.ts'
import { DriverUnavailableError, type UnitDriver } from './driver.ts'
import type { Exclusive } from './exclusive.ts'
import { type ObserveInput, observe } from './observe.ts'
import { type Action, type DesiredUnit, plan } from './plan.ts'
import type { UnitSources } from './sources.ts'
import type { Templates } from './templates.ts'

export interface ReconcilerDeps extends Omit<ApplyDeps, 'unit'> {
  readonly driver: UnitDriver
  readonly machineName: string
  readonly epoch: string
  readonly isOnline: () => boolean
  readonly units: BoundUnits
  readonly templates: Templates
  readonly claims: Claims
  readonly sources: UnitSources['resolve']
  readonly exclusive: Exclusive
  readonly stateCopies: StateGate
  readonly isInRotation: IsInRotation
  readonly findHold?: ObserveInput['findHold']
  /** Called after each pass with the desired units. */
  readonly onReconciled: (desired: readonly DesiredUnit[]) => void
  /** Called with the error while the manager is unreachable, and with undefined once it responds. */
  readonly onDriverError: (problem: string | undefined) => void
}

const RESYNC_MS = 10_000
const RETRY_MS = 1_000
/** While a start is not visible yet: its first query may be deferred, and it may time out. */
const START_POLL_MS = 50
/** Changes within this window share one pass. */
const COALESCE_MS = 3

/** Runs until `signal` aborts. Never rejects: errors are logged, reported and retried in the next pass. */
export function reconcile(deps: ReconcilerDeps, loop: Loop, signal: AbortSignal): Promise<void> {
  const retry = { delayMs: RETRY_MS, onError: (error: unknown) => handleFailure(error, deps) }
  return loop.run({ sync: () => runPass(deps, loop.wake), retry, coalesceMs: COALESCE_MS }, signal)
}

function handleFailure(error: unknown, { state, onDriverError, log }: ReconcilerDeps): void {
  state.needsResync = true
  const isUnavailable = error instanceof DriverUnavailableError
  if (isUnavailable) onDriverError(error.message)
  log[isUnavailable ? 'warn' : 'error']({ err: error }, 'failed to reconcile units')
}

async function runPass(deps: ReconcilerDeps, wake: () => void): Promise<Result> {
  const { driver, state, units, templates, claims, isOnline, onDriverError, onReconciled } = deps
  const input = observeInput(deps)
  const installed = new Set([...state.records.values()].map(({ name }) => name))
  const isSkipped = (unitName: string): boolean => state.observed.get(unitName)?.rest?.how === 'skipped'
  const checkState: ObserveInput['checkState'] = () => deps.stateCopies.check({ ...input, installed, isSkipped, wake })
  const observation = await observe(driver, state, { ...input, checkState })
  onDriverError(undefined)
  const actions = plan(observation)
  for (const action of actions) if (action.do === 'claim' || action.do === 'release') claims.begin(action)
  const local = actions.filter(({ do: verb }) => verb !== 'claim' && verb !== 'release')
  const unit = (uid: string) => (isOnline() ? (units.get(uid) ?? templates.get(uid)) : state.cachedUnits.get(uid))
  const { due, departingSinceMs } = deferDepartures(local, state.departingSinceMs, deps.isInRotation, deps.nowMs())
  await apply(due, observation, { ...deps, unit })
  state.departingSinceMs = departingSinceMs
  onReconciled(observation.desired)
  const isWaiting = observation.desired.some(({ missing, hold }) => missing?.reason === 'StateMissing' || hold)
  return scheduleNextPass(due, isWaiting, deps)
}

function observeInput(deps: ReconcilerDeps): ObserveInput {
  const { machineName, epoch, isOnline, units, templates, state, nowMs, sources, exclusive } = deps
  const online = isOnline()
  const copies = [...state.cachedUnits.values()]
  const bound = units.list()
  // Until the first sync, only static Units are bound.
  const objects = online ? [...bound, ...templates.neededBy(bound, copies)] : [...copies, ...bound]
  // The manager may still start a unit that is held but no longer desired.
  const named = [...objects, ...copies]
  return {
    machineName,
    epoch,
    online,
    units: objects,
    nowMs: nowMs(),
    sources: sources(named, online),
    isWaiting: (unit) => online && templates.isWaiting(unit),
    findHold: deps.findHold,
    exclusive,
  }
}

/** The manager signals when a stop completes; an immediate pass would only repeat the request. */
function scheduleNextPass(done: readonly Action[], isWaiting: boolean, { state, nowMs }: ReconcilerDeps): Result {
  const hasChanges = done.some(({ do: verb }) => verb !== 'stop' && verb !== 'keep')
  if (hasChanges) return AGAIN
  const isStopping = done.some(({ do: verb }) => verb === 'stop')
  // No event reports that a state directory is back, or that a hold is over.
  const intervalMs = isStopping || isWaiting ? RETRY_MS : RESYNC_MS
  return { requeueAfterMs: Math.min(intervalMs, nextCheckMs(state, nowMs())) }
}

function nextCheckMs(state: AgentState, nowMs: number): number {
  const due = [...state.refusals.values()].map(({ retryAtMs }) => retryAtMs - nowMs).filter((ms) => ms > 0)
  const starts = state.justStarted.size > 0 ? [START_POLL_MS] : []
  const departures = state.departingSinceMs.size > 0 ? [DEPARTURE_POLL_MS] : []
  return Math.max(10, Math.min(RESYNC_MS, ...due, ...starts, ...departures))
}
