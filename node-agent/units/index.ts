/** Wires together the Unit informer, the reconcile loop and the API writers of this machine. */

import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import { createCacheWriter } from '../cache-writer.ts'
import { openObjectCache } from '../object-cache.ts'
import type { Offenders } from '../pressure/offenders.ts'
import type { IsInRotation } from '../services/departures.ts'
import type { StateGate } from '../state-copies/gate.ts'
import type { StaticObjectSource } from '../static/index.ts'
import { reconcileMirrors } from '../static/mirrors.ts'
import { type AgentState, createAgentState, openUnitRecords, type UnitRecords } from './agent-state.ts'
import { createBoundUnits, unitNameOf } from './bound-units.ts'
import { createClaims, createStaleClaimSearch } from './claims.ts'
import type { UnitDriver } from './driver.ts'
import type { Exclusive } from './exclusive.ts'
import type { ListenerTrackerOptions } from './listeners.ts'
import { type ReconcilerDeps, reconcile } from './reconciler.ts'
import { openUnitSources } from './sources.ts'
import type { UnitEvent } from './status.ts'
import { createStatusWriter } from './status-writer.ts'
import { watchTemplates } from './templates.ts'

export interface UnitsOptions
  extends Pick<ListenerTrackerOptions, 'isPodContainer' | 'onHostSockets' | 'onSocketScanner'> {
  readonly client: ApiClient
  readonly machineName: string
  readonly driver: UnitDriver
  readonly dataDir: string
  /** The boot ID, or another value that changes whenever all started units are lost. */
  readonly epoch: string
  /** How long to wait for a server before starting from the disk cache. Defaults to 5,000. */
  readonly serverWaitMs?: number
  readonly onDriverError: (problem: string | undefined) => void
  /** Called once the units of the machine are known, with a function that lists the current ones. */
  readonly onSynced?: (listUnits: () => readonly Readonly<Unit>[]) => void
  /** Called at the start, with a function that lists the cached units too until the server has answered. */
  readonly onLoaded?: (listUnits: () => readonly Readonly<Unit>[]) => void
  readonly onEvent: (unit: Readonly<Unit>, event: UnitEvent, message: string) => void
  /** Lets exclusive units run while the lease is renewed. */
  readonly exclusive: Exclusive
  readonly stateCopies: StateGate
  readonly isInRotation: IsInRotation
  readonly offenders?: Pick<Offenders, 'findUnitHold' | 'subscribe'>
  /** Static Units, which run regardless of the API server. */
  readonly staticUnits: StaticObjectSource<Unit>
  readonly log: Logger
}

const MAX_WRITES = 64
const SERVER_WAIT_MS = 5_000
const CHANGES_RETRY_MS = 1_000
/** Time allowed for in-flight writes at shutdown. */
const DRAIN_MS = 1_000

/** Units keep running when this runnable stops. */
export function unitsRunnable(options: UnitsOptions): Runnable {
  return { name: 'units', start: (signal) => run(options, signal) }
}

async function run(options: UnitsOptions, signal: AbortSignal): Promise<void> {
  // Every in-flight write adds a listener, exceeding the ten at which Node warns of a leak.
  setMaxListeners(MAX_WRITES, signal)
  const { client, machineName, driver, dataDir, epoch, log, exclusive, staticUnits, onDriverError } = options
  const loop = createLoop()
  const { wake } = loop
  const informer = createInformer({
    client,
    kind: Unit,
    fieldSelector: fieldEquals('spec.machineName', machineName),
    onChange: () => {
      units.invalidate()
      wake()
    },
    onList: () => staleClaims.enqueue(machineName),
    log,
  })
  const units = createBoundUnits(machineName, informer, staticUnits)
  const objectCache = openObjectCache<Unit>(dataDir, 'Unit')
  const records = openRecordCache(options, signal)
  // A damaged copy that cannot be rendered would fail every pass.
  const cachedUnits = await objectCache.load(({ spec }) => typeof spec.content === 'string')
  const state = createAgentState(cachedUnits, await records.load(), { wake, signal })
  const sources = await openUnitSources({ client, dataDir, wake, readsSecrets: driver.kind === 'system', log, signal })
  const templates = watchTemplates({ client, wake, log, signal })
  let isOnline = false
  options.onLoaded?.(() => (isOnline ? units.list() : [...state.cachedUnits.values(), ...units.list()]))
  void informer.ready.then(() => {
    isOnline = true
    options.onSynced?.(units.list)
    wake()
  })
  exclusive.onTerm(wake)
  options.offenders?.subscribe(wake)
  const claims = createClaims({ client, machineName, units, state, objectCache, exclusive, wake, signal, log })
  const staleClaims = createStaleClaimSearch({ client, state, wake, log })
  // A claimed unit cannot move until a pass releases it, so nothing is claimed while passes fail.
  let isDriverUp = false
  informer.subscribe((key) => {
    const unit = informer.get(key)
    if (unit && isOnline && isDriverUp) claims.claimOnArrival(unit)
  })
  const statusWriter = createStatusWriter({ ...options, units, state, signal })
  const reconciler: ReconcilerDeps = {
    driver,
    state,
    objectCache,
    records,
    units,
    templates,
    claims,
    machineName,
    epoch,
    exclusive,
    log,
    onDriverError: (problem) => {
      isDriverUp = problem === undefined
      onDriverError(problem)
    },
    stateCopies: options.stateCopies,
    isInRotation: options.isInRotation,
    findHold: (unit) => options.offenders?.findUnitHold(unit),
    isOnline: () => isOnline,
    sources: sources.resolve,
    onReconciled: statusWriter.update,
    nowMs: () => performance.now(),
  }
  const rounds = async (): Promise<void> => {
    await waitForInitialSync(informer, options.serverWaitMs ?? SERVER_WAIT_MS, signal)
    await reconcile(reconciler, loop, signal)
    await drainWrites([claims.idle(), statusWriter.idle()])
  }
  const unsubscribe = staticUnits.subscribe(wake)
  const mirrored = {
    list: () => staticUnits.list().filter((unit) => !isTemplate(unitNameOf(unit))),
    subscribe: staticUnits.subscribe,
  }
  const mirrors = reconcileMirrors({ client, kind: Unit, machineName, informer, staticObjects: mirrored, log }, signal)
  await Promise.all([
    informer.start(signal),
    staleClaims.start(signal),
    watchDriver(driver, state, wake, { log, signal }),
    rounds(),
    mirrors,
  ])
  unsubscribe()
}

/** Units must still be stopped, restarted and reported while their records cannot be saved. */
function openRecordCache({ dataDir, log }: UnitsOptions, signal: AbortSignal): UnitRecords {
  const { load, save } = openUnitRecords(dataDir)
  const writeCache = createCacheWriter('the records of units', log, signal)
  return { load, save: (records) => writeCache(() => save(records)) }
}

/** Prefers the server's state, and falls back to the disk cache after `waitMs`. */
async function waitForInitialSync(informer: Informer<Unit>, waitMs: number, signal: AbortSignal): Promise<void> {
  const waited = new AbortController()
  await Promise.race([informer.ready, sleep(systemClock, waitMs, waited.signal), aborted(signal)])
  waited.abort()
}

async function drainWrites(writes: readonly Promise<void>[]): Promise<void> {
  const timeout = new AbortController()
  await Promise.race([Promise.all(writes), sleep(systemClock, DRAIN_MS, timeout.signal)])
  timeout.abort()
}

async function watchDriver(
  driver: UnitDriver,
  state: AgentState,
  wake: () => void,
  { log, signal }: { readonly log: Logger; readonly signal: AbortSignal },
): Promise<void> {
  while (!signal.aborted) {
    try {
      for await (const names of driver.changes(signal)) {
        state.hints.notify(names)
      }
    } catch (error) {
      if (signal.aborted) return
      log.warn({ err: error }, 'failed to watch the service manager')
    }
    state.needsResync = true
    wake()
    await sleep(systemClock, CHANGES_RETRY_MS, signal)
  }
}
