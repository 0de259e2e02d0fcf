/**
 * Claims and releases units through the API, outside the reconcile loop, so that a slow server never delays stopping
 * another unit. The loop skips a unit while it is `inFlight` with a request.
 */

import type { Logger } from 'pino'
import { isMirror } from '../../crds/machine/mirror.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE, type ActiveReason, SCHEDULED, type ScheduledReason } from '../../crds/unit/unit-conditions.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { setNotActive } from '../../lib/domain/workloads/unit-state.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { uidOf } from '../bound-objects.ts'
import type { ObjectCache } from '../object-cache.ts'
import type { AgentState } from './agent-state.ts'
import { type BoundUnits, effectiveDesiredState, unitNameOf } from './bound-units.ts'
import { type Exclusive, isExclusive } from './exclusive.ts'
import type { Action } from './plan.ts'

interface ClaimsDeps {
  readonly client: Pick<ApiClient, 'get' | 'patch'>
  readonly machineName: string
  readonly units: BoundUnits
  readonly state: AgentState
  readonly objectCache: ObjectCache<Unit>
  readonly exclusive: Pick<Exclusive, 'term' | 'claimed' | 'refusal'>
  /** Requests another reconcile pass. */
  readonly wake: () => void
  readonly signal: AbortSignal
  readonly log: Logger
}

interface StaleClaimDeps extends Pick<ClaimsDeps, 'state' | 'wake' | 'log'> {
  readonly client: Pick<ApiClient, 'list'>
}

export interface Claims {
  /** Starts a claim or release in the background. */
  begin(action: Action): void
  /**
   * Claims a newly scheduled unit without waiting for a pass, which may be waiting for the service manager. Exclusive
   * units are left to the pass, because their claim depends on the lease and on what is running.
   */
  claimOnArrival(unit: Readonly<Unit>): void
  /** Resolves when no request is in flight. */
  idle(): Promise<void>
}

const MAX_CONCURRENCY = 16
const RETRY = { firstMs: 100, maxMs: 5_000 }

export function createClaims(deps: ClaimsDeps): Claims {
  const { state, log, wake, signal } = deps
  const limit = limiter(MAX_CONCURRENCY)
  const failures = new Map<string, number>()
  const running = new Set<Promise<void>>()
  const done = (uid: string): void => {
    state.inFlight.delete(uid)
    wake()
  }
  const retryLater = (action: Action, error: unknown): void => {
    const count = failures.get(action.uid) ?? 0
    failures.set(action.uid, count + 1)
    const afterMs = backoffMs(RETRY, count)
    const isLost = isApiError(error, 403, 404, 409, 422)
    log[isLost ? 'debug' : 'warn'](
      { unit: action.name, action: action.do, afterMs, err: error },
      'failed to claim or release unit',
    )
    if (!signal.aborted) setTimeout(() => done(action.uid), afterMs).unref()
  }
  const work = async (action: Action): Promise<void> => {
    try {
      await limit(() => (action.do === 'claim' ? claim(action, deps) : release(action, deps)))
      failures.delete(action.uid)
      log.info({ unit: action.name, action: action.do, reason: action.reason }, 'action applied')
      done(action.uid)
    } catch (error) {
      retryLater(action, error)
    }
  }
  const begin = (action: Action): void => {
    state.inFlight.add(action.uid)
    const task = work(action).finally(() => running.delete(task))
    running.add(task)
  }
  return {
    begin,
    claimOnArrival: (arrived) => {
      const uid = uidOf(arrived)
      // The response to an earlier write may be newer than the watch event.
      const unit = isPlainlyClaimable(arrived) && !state.inFlight.has(uid) ? deps.units.get(uid) : undefined
      if (unit === undefined || !isPlainlyClaimable(unit)) return
      const { name } = unit.metadata
      begin({ do: 'claim', uid, name, unitName: unitNameOf(unit), reason: 'scheduled here and unclaimed' })
    },
    idle: async () => {
      await Promise.all(running)
    },
  }
}

/**
 * Finds the units that a restored server has as claimed by this machine, but has bound elsewhere before the machine saw
 * them again. The next pass releases them. Its key is the machine's name.
 */
export function createStaleClaimSearch({ client, state, wake, log }: StaleClaimDeps): Controller {
  const reconcile: Reconcile = async ({ name: machineName }, { signal }) => {
    const { items } = await client.list(Unit, { fieldSelector: fieldEquals('status.machineName', machineName), signal })
    const stale = items.filter((unit) => unit.spec.machineName !== machineName && !state.cachedUnits.has(uidOf(unit)))
    for (const unit of stale) state.claimed.set(uidOf(unit), unit)
    if (stale.length > 0) wake()
    return DONE
  }
  return createController({ name: 'stale claims of units', reconcile, log })
}

function isPlainlyClaimable(unit: Readonly<Unit>): boolean {
  const { metadata, status } = unit
  const isWanted = effectiveDesiredState(unit) !== 'inactive' && metadata.deletionTimestamp === undefined
  return isWanted && !status?.machineName && !isExclusive(unit) && !isMirror(unit) && !isTemplate(unitNameOf(unit))
}

async function claim({ uid }: Action, deps: ClaimsDeps): Promise<void> {
  const { client, machineName, units, state, exclusive, signal } = deps
  const unit = units.get(uid)
  const term = exclusive.term()
  if (unit === undefined) return
  if (isExclusive(unit) && term === undefined && exclusive.refusal(unit) === undefined)
    throw new Error('the lease of this machine has expired')
  const body = claimPatch(unit, machineName, new Date())
  // Before the request, because its response may be lost.
  if (!state.cachedUnits.has(uid)) state.claimed.set(uid, unit)
  units.recordWrite(await patchStatus(client, unit.metadata.name, body, signal))
  if (isExclusive(unit) && term !== undefined) recordExclusiveClaim(uid, term, deps)
}

/** A start under an earlier claim ended with that claim. */
function recordExclusiveClaim(uid: string, term: number, { state, exclusive }: ClaimsDeps): void {
  exclusive.claimed(uid, term)
  const record = state.records.get(uid)
  if (record !== undefined) state.records.set(uid, { ...record, started: false })
}

/** Reads the object first: it may have been claimed by another machine or recreated, and then needs no patch. */
async function release(action: Action, deps: ClaimsDeps): Promise<void> {
  const { client, machineName, units, state, objectCache, signal } = deps
  const unit = await client.get(Unit, action.name, { signal }).catch(ignoreApiError(404))
  if (unit !== undefined && uidOf(unit) === action.uid && unit.status?.machineName === machineName)
    units.recordWrite(await patchStatus(client, action.name, releasePatch(unit, machineName, new Date()), signal))
  await objectCache.remove([action.uid])
  state.cachedUnits.delete(action.uid)
  state.claimed.delete(action.uid)
  state.refusals.delete(action.uid)
}

function patchStatus(client: ClaimsDeps['client'], name: string, body: unknown, signal: AbortSignal): Promise<Unit> {
  return client.patch(Unit, name, { type: 'json', subresource: 'status', body, signal })
}

/** Claims and releases are single JSON patches whose `test` operations reject them if the object has changed. */
export interface PatchOperation {
  readonly op: 'test' | 'add' | 'remove' | 'replace'
  readonly path: string
  readonly value?: unknown
}

/**
 * Claims an unclaimed unit that is scheduled here, or reclaims an exclusive one. `test` fails on an absent path, so the
 * resourceVersion is tested in that case, and always for exclusive units. That version is newer than every earlier
 * claim and serves as the fencing token.
 */
export function claimPatch(unit: Readonly<Unit>, machineName: string, now: Date): PatchOperation[] {
  const { status, metadata } = unit
  const isFenced = isExclusive(unit)
  const token = isFenced ? { fencingToken: metadata.resourceVersion } : {}
  const scheduled = {
    type: SCHEDULED,
    status: 'True' as const,
    reason: 'Bound' satisfies ScheduledReason,
    message: `placed on ${machineName}`,
    ...(metadata.generation === undefined ? {} : { observedGeneration: metadata.generation }),
  }
  const conditions = setCondition(status?.conditions, scheduled, now)
  const placed: PatchOperation = { op: 'test', path: '/spec/machineName', value: machineName }
  const unheld: PatchOperation =
    status?.machineName === '' && !isFenced
      ? { op: 'test', path: '/status/machineName', value: '' }
      : { op: 'test', path: '/metadata/resourceVersion', value: metadata.resourceVersion }
  if (status === undefined)
    return [placed, unheld, { op: 'add', path: '/status', value: { machineName, conditions, ...token } }]
  return [
    placed,
    unheld,
    { op: 'add', path: '/status/machineName', value: machineName },
    { op: 'add', path: '/status/conditions', value: conditions },
    ...(isFenced ? [{ op: 'add' as const, path: '/status/fencingToken', value: metadata.resourceVersion }] : []),
  ]
}

/** Releases a stopped unit, clearing the holder and the status that it reported in one write. */
export function releasePatch(unit: Readonly<Unit>, machineName: string, now: Date): PatchOperation[] {
  const { status, metadata } = unit
  const active = {
    type: ACTIVE,
    status: 'False' as const,
    reason: 'Stopped' satisfies ActiveReason,
    message: `stopped on ${machineName}`,
    ...(metadata.generation === undefined ? {} : { observedGeneration: metadata.generation }),
  }
  return [
    { op: 'test', path: '/status/machineName', value: machineName },
    { op: 'test', path: '/metadata/resourceVersion', value: metadata.resourceVersion },
    { op: 'add', path: '/status/conditions', value: setNotActive(status?.conditions, active, now) },
    { op: 'add', path: '/status/currentState', value: 'inactive' },
    ...(status?.systemd === undefined ? [] : [{ op: 'remove' as const, path: '/status/systemd' }]),
    ...(status?.listens === undefined ? [] : [{ op: 'remove' as const, path: '/status/listens' }]),
    ...(status?.trigger === undefined ? [] : [{ op: 'remove' as const, path: '/status/trigger' }]),
    ...(status?.hash === undefined ? [] : [{ op: 'remove' as const, path: '/status/hash' }]),
    ...(status?.fencingToken === undefined ? [] : [{ op: 'remove' as const, path: '/status/fencingToken' }]),
    { op: 'remove', path: '/status/machineName' },
  ]
}
