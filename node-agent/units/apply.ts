/**
 * Applies the planned actions in batches, so that many units share one fsync, reload and D-Bus round trip. A unit that
 * fails is excluded from later batches and retried with backoff, without affecting the others.
 */

import type { Logger } from 'pino'
import type { Unit } from '../../crds/unit/unit.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import type { ObjectCache } from '../object-cache.ts'
import type { AgentState, UnitRecord, UnitRecords } from './agent-state.ts'
import type { Outcome, UnitControl, UnitDriver } from './driver.ts'
import type { Exclusive } from './exclusive.ts'
import { attemptKey } from './observe.ts'
import type { Action, DesiredUnit, Observation, Verb } from './plan.ts'
import { noteRestarts } from './restart-stamps.ts'

export interface ApplyDeps {
  readonly driver: Pick<UnitDriver, 'install' | 'remove' | 'start' | 'stop' | 'restart' | 'invocation'>
  readonly state: AgentState
  readonly objectCache: ObjectCache<Unit>
  readonly records: UnitRecords
  readonly exclusive: Pick<Exclusive, 'open' | 'close'>
  readonly unit: (uid: string) => Readonly<Unit> | undefined
  readonly nowMs: () => number
  readonly log: Logger
}

/** Actions on the machine. Claims and releases are API requests. */
type LocalVerb = Exclude<Verb, 'claim' | 'release'>

const RETRY_BACKOFF = { firstMs: 1_000, maxMs: 60_000, jitter: 0 }

/** Rejects if the service manager is unavailable. The next pass starts over. */
export async function apply(
  actions: readonly Action[],
  { epoch, gates, desired }: Observation,
  deps: ApplyDeps,
): Promise<void> {
  if (actions.length === 0) return
  const failed = new Set<string>()
  const round: ApplyContext = {
    ...deps,
    epoch,
    gates,
    failed,
    desired: new Map(desired.map((unit) => [unit.uid, unit])),
  }
  const run = async (verb: LocalVerb): Promise<void> => {
    const chosen = actions.filter((action) => action.do === verb && !failed.has(action.uid))
    if (chosen.length === 0) return
    const outcomes = await perform(verb, chosen, round)
    for (const action of chosen) recordOutcome(action, outcomes.get(action.unitName), round)
  }
  try {
    await run('keep')
    await Promise.all([run('stop'), run('remove')])
    await run('install')
    await savePendingRestarts(actions, round)
    await Promise.all([run('start'), run('restart')])
  } finally {
    await deps.records.save(deps.state.records)
  }
}

async function savePendingRestarts(
  actions: readonly Action[],
  { desired, failed, state, records, driver }: ApplyContext,
): Promise<void> {
  const restarts = actions.filter((action) => action.do === 'restart' && !failed.has(action.uid))
  const stamped = restarts.flatMap(({ uid }) => desired.get(uid) ?? []).filter(({ stamp }) => stamp !== undefined)
  if (stamped.length === 0) return
  await noteRestarts(stamped, state.records, driver)
  await records.save(state.records)
}

/** Returns the manager's error by unit name. Units without an entry succeeded. */
async function perform(verb: LocalVerb, actions: readonly Action[], round: ApplyContext): Promise<Map<string, string>> {
  for (const { unitName } of actions) {
    round.state.dirty.add(unitName)
    round.state.hints.resetBackoff(unitName)
  }
  const outcomes = await performIsolated(verb, actions, round)
  return new Map(outcomes.flatMap(({ name, refused }) => (refused === undefined ? [] : [[name, refused] as const])))
}

/** A file that cannot be written or removed fails its whole batch, which is then repeated for one unit at a time. */
async function performIsolated(
  verb: LocalVerb,
  actions: readonly Action[],
  round: ApplyContext,
): Promise<readonly Outcome[]> {
  try {
    return verb === 'keep' ? await cacheObjects(actions, round) : await change(verb, actions, round)
  } catch (error) {
    const isFileError = (verb === 'install' || verb === 'remove') && error instanceof Error && 'path' in error
    if (verb !== 'keep' && !isFileError) throw error
    const step = verb === 'keep' ? 'keep a copy of the Unit on disk' : `${verb} the unit's files`
    const refused = `cannot ${step}: ${errorMessage(error)}`
    if (actions.length === 1) return actions.map(({ unitName }) => ({ name: unitName, refused }))
    const outcomes: Outcome[] = []
    for (const action of actions) outcomes.push(...(await performIsolated(verb, [action], round)))
    return outcomes
  }
}

function change(
  verb: Exclude<LocalVerb, 'keep'>,
  actions: readonly Action[],
  { driver, exclusive, gates, desired }: ApplyContext,
): Promise<readonly Outcome[]> {
  if (verb !== 'install')
    return callGatedDriver(verb, actions, { driver, exclusive, isExclusive: (uid) => gates.has(uid) })
  return driver.install(actions.flatMap(({ uid }) => desired.get(uid)?.file ?? []))
}

/** A unit starts only after its object is durably cached. */
async function cacheObjects(
  actions: readonly Action[],
  { objectCache, state, unit }: ApplyDeps,
): Promise<readonly Outcome[]> {
  const objects = actions.flatMap(({ uid }) => unit(uid) ?? [])
  await objectCache.save(objects)
  for (const object of objects) {
    state.cachedUnits.set(uidOf(object), object)
    state.claimed.delete(uidOf(object))
  }
  return []
}

interface ApplyContext extends ApplyDeps, Pick<Observation, 'epoch' | 'gates'> {
  readonly desired: ReadonlyMap<string, DesiredUnit>
  /** UIDs excluded from the remaining batches of this pass. */
  readonly failed: Set<string>
}

function recordOutcome(action: Action, refused: string | undefined, round: ApplyContext): void {
  const { do: verb, uid, name, unitName, reason } = action
  const { state, log, nowMs, desired, failed } = round
  if (refused === undefined) {
    recordSuccess(action, round)
    log.info({ unit: name, unitName, action: verb, reason }, 'action applied')
    return
  }
  failed.add(uid)
  // The file may have been written despite the error.
  if (verb === 'install') state.needsResync = true
  const unit = desired.get(uid)
  const attempts = (state.refusals.get(uid)?.attempts ?? 0) + 1
  state.refusals.set(uid, {
    key: unit ? attemptKey(unit) : '',
    text: refused,
    preventsRunning: verb !== 'stop' && verb !== 'remove',
    isStartFailure: verb === 'start' || verb === 'restart',
    attempts,
    retryAtMs: nowMs() + backoffMs(RETRY_BACKOFF, attempts - 1),
  })
  log.warn({ unit: name, unitName, action: verb, reason, refused }, 'action refused')
}

/** A new file may be the dependency that another start lacked, such as the service of a socket or timer. */
function retryStartsNow({ refusals }: AgentState): void {
  for (const [uid, refusal] of refusals) if (refusal.isStartFailure) refusals.set(uid, { ...refusal, retryAtMs: 0 })
}

const EMPTY_HASHES = { hash: '', filesHash: '', contentHash: '' }

function recordSuccess(
  { do: verb, uid, name, unitName }: Action,
  { state, nowMs, desired, epoch }: ApplyContext,
): void {
  const { hash, filesHash, contentHash } = { ...EMPTY_HASHES, ...desired.get(uid) }
  const put = (change: Partial<UnitRecord>): void => {
    const before = state.records.get(uid) ?? { uid, name, unitName, hash, epoch, started: false }
    state.records.set(uid, { ...before, ...change })
  }
  if (verb === 'keep') return
  if (verb === 'remove') {
    state.records.delete(uid)
    state.installed.delete(unitName)
    state.refusals.delete(uid)
    state.startedAfter.delete(uid)
  } else if (verb === 'install') {
    state.installed.set(unitName, { filesHash: filesHash ?? '', contentHash })
    state.refusals.delete(uid)
    state.installs++
    retryStartsNow(state)
    // An observation from before the install would be mistaken for a load failure.
    if (state.observed.get(unitName)?.loadState === 'not-found') state.observed.delete(unitName)
    if (state.records.get(uid)?.epoch !== epoch) put({ epoch, started: false })
  } else if (verb === 'stop') {
    if (state.records.has(uid)) put({ started: false })
  } else {
    put({ hash, epoch, started: true, stamp: desired.get(uid)?.stamp, pendingRestart: undefined })
    state.justStarted.set(uid, nowMs())
    const runningPid = state.observed.get(unitName)?.mainPID
    if (verb === 'restart' && runningPid) state.replacedPids.set(uid, runningPid)
    state.startedAfter.set(uid, state.installs)
    state.refusals.delete(uid)
  }
}

type GatedVerb = Exclude<keyof UnitControl, 'install'>

interface Target {
  readonly uid: string
  readonly unitName: string
}

interface GatedDriver {
  readonly driver: Pick<UnitControl, GatedVerb>
  readonly exclusive: Pick<Exclusive, 'open' | 'close'>
  readonly isExclusive: (uid: string) => boolean
}

/** Calls the driver, opening the gates of exclusive units before a start and closing them before a stop. */
export async function callGatedDriver(
  verb: GatedVerb,
  targets: readonly Target[],
  gated: GatedDriver,
): Promise<readonly Outcome[]> {
  const { driver, exclusive } = gated
  if (verb === 'stop' || verb === 'remove') {
    await Promise.all(targets.map(({ uid }) => exclusive.close(uid)))
    return driver[verb](targets.map(({ unitName }) => unitName))
  }
  const shut = (await Promise.all(targets.map((target) => openGate(target, gated)))).flat()
  const refused = new Set(shut.map(({ name }) => name))
  const free = targets.map(({ unitName }) => unitName).filter((name) => !refused.has(name))
  return [...shut, ...(free.length === 0 ? [] : await driver[verb](free))]
}

async function openGate(
  { uid, unitName }: Target,
  { exclusive, isExclusive }: GatedDriver,
): Promise<readonly Outcome[]> {
  const refused = isExclusive(uid) ? await exclusive.open(uid) : undefined
  return refused === undefined ? [] : [{ name: unitName, refused }]
}
