/** Collects the desired and actual state into the observation that `plan` takes. */

import { totalmem } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { hasStoppedFinalizer } from '../../lib/domain/workloads/unit-exclusive.ts'
import { contentHash, restartHash } from '../../lib/domain/workloads/unit-hash.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import type { StateVerdict } from '../state-copies/gate.ts'
import type { AgentState } from './agent-state.ts'
import { effectiveDesiredState, unitNameOf } from './bound-units.ts'
import { confinementDropIns } from './confinement.ts'
import type { UnitDriver } from './driver.ts'
import { type Exclusive, isExclusive } from './exclusive.ts'
import type { DesiredUnit, Observation } from './plan.ts'
import { filesHash, missingSources, renderUnit, type Sources, unsupportedFields } from './render.ts'
import { describeStamp, skipNeedlessRestarts } from './restart-stamps.ts'
import { addStateGuard, isSkippedByGuard } from './state-guard.ts'

export interface ObserveInput {
  readonly machineName: string
  readonly epoch: string
  readonly online: boolean
  readonly units: readonly Readonly<Unit>[]
  readonly nowMs: number
  /** Keeps its identity until its content changes. */
  readonly sources: Sources
  /** Whether the unit references a template that may still be created. */
  readonly isWaiting: (unit: Readonly<Unit>) => boolean
  /** Resolves with the verdict on each stateful unit, by UID. */
  readonly checkState?: () => Promise<ReadonlyMap<string, StateVerdict>>
  readonly findHold?: ((unit: Readonly<Unit>) => string | undefined) | undefined
  readonly exclusive: Pick<Exclusive, 'gates' | 'refusal' | 'term' | 'dropIns'>
}

type Observer = Pick<UnitDriver, 'kind' | 'installed' | 'invocation' | 'observe' | 'unsupported' | 'slices'>

/** Rejects with DriverUnavailableError while the manager is unreachable, without discarding state. */
export async function observe(driver: Observer, state: AgentState, now: ObserveInput): Promise<Observation> {
  // A claim that completes while the manager is queried is not in `now.units`, and must not be planned again.
  const busy = [...state.inFlight]
  if (state.needsResync) await readInstalled(driver, state)
  const rendered = now.units.map((unit) => withHold(desiredUnit(unit, driver, state, now), now.findHold?.(unit)))
  await skipNeedlessRestarts(rendered, state.records, driver)
  await readStates(driver, state, rendered, now.nowMs)
  const verdicts = (await now.checkState?.()) ?? new Map<string, StateVerdict>()
  trackFailedSetups(verdicts, state)
  const desired = rendered.map((unit) => applyVerdict(unit, verdicts.get(unit.uid), driver, state))
  const gates = await now.exclusive.gates(desired.filter(({ exclusive }) => exclusive).map(({ uid }) => uid))
  state.expireStarts(now.nowMs)
  forgetFailedStarts(state)
  forgetSkippedStarts(verdicts, state)
  return {
    machineName: now.machineName,
    epoch: now.epoch,
    online: now.online,
    desired,
    heldUnits: [...state.cachedUnits.values(), ...state.claimed.values()].map((copy) => ({
      uid: uidOf(copy),
      name: copy.metadata.name,
      unitName: unitNameOf(copy),
    })),
    records: state.records,
    installed: state.installed,
    observed: state.observed,
    gates,
    hasLease: now.exclusive.term() !== undefined,
    waiting: new Set([...busy, ...state.inFlight, ...unitsInBackoff(desired, state, now.nowMs)]),
  }
}

function withHold(unit: DesiredUnit, hold: string | undefined): DesiredUnit {
  return hold === undefined ? unit : { ...unit, hold }
}

/** A simple service is briefly active before its setup fails. */
const SETUP_PROVEN_MS = 2_000

function trackFailedSetups(
  verdicts: ReadonlyMap<string, StateVerdict>,
  { failedSetups, records, observed }: AgentState,
): void {
  for (const uid of failedSetups) if (!verdicts.has(uid)) failedSetups.delete(uid)
  for (const uid of verdicts.keys()) {
    const seen = observed.get(records.get(uid)?.unitName ?? '')
    const activeSinceMs = (seen?.activeEnterTimestampUs ?? 0) / 1_000
    if (seen?.rest?.isSetupFailure) failedSetups.add(uid)
    else if (activeSinceMs > 0 && Date.now() - activeSinceMs > SETUP_PROVEN_MS) failedSetups.delete(uid)
  }
}

function applyVerdict(
  unit: DesiredUnit,
  verdict: StateVerdict | undefined,
  { kind }: Observer,
  { failedSetups }: AgentState,
): DesiredUnit {
  if (verdict === undefined) return unit
  const { obstacle, directories, isPending } = verdict
  if (isPending) return { ...unit, missing: STATE_PENDING }
  if (obstacle) return { ...unit, missing: { reason: 'StateMissing', message: obstacle, isPending: false } }
  // Only the system manager keeps state in /var/lib.
  if (kind !== 'system' || unit.file === undefined || directories.length === 0) return unit
  const file = addStateGuard(unit.file, directories, failedSetups.has(unit.uid))
  return { ...unit, file, filesHash: filesHash(file) }
}

/** systemd does not retry a start that it has skipped, so the agent starts the unit when its state is back. */
function forgetSkippedStarts(
  verdicts: ReadonlyMap<string, StateVerdict>,
  { records, observed, justStarted }: AgentState,
): void {
  for (const [uid, { obstacle, directories }] of verdicts) {
    const record = records.get(uid)
    if (!record?.started || justStarted.has(uid)) continue
    const seen = observed.get(record.unitName)
    if (seen?.rest?.how !== 'skipped') continue
    if (obstacle || isSkippedByGuard(seen, directories)) records.set(uid, { ...record, started: false })
  }
}

function forget(name: string, { observed, hints }: AgentState): void {
  observed.delete(name)
  hints.resetBackoff(name)
}

/** Identifies the spec that failed, so that a changed spec is tried without backoff. */
export function attemptKey(unit: Pick<DesiredUnit, 'hash' | 'filesHash' | 'desiredState' | 'deleting'>): string {
  return `${unit.hash} ${unit.filesHash} ${unit.desiredState} ${unit.deleting}`
}

async function readInstalled(driver: Observer, state: AgentState): Promise<void> {
  const files = await driver.installed()
  state.installed.clear()
  for (const [name, file] of files)
    state.installed.set(name, { filesHash: filesHash(file), contentHash: contentHash(file.content) })
}

async function readStates(
  driver: Observer,
  state: AgentState,
  desired: readonly DesiredUnit[],
  nowMs: number,
): Promise<void> {
  // Querying a unit that is not installed makes systemd search for it. Only an exclusive claim depends on the result.
  const relevant = new Set([
    ...desired.filter(({ exclusive }) => exclusive).map(({ unitName }) => unitName),
    ...state.installed.keys(),
    ...[...state.records.values()].map(({ unitName }) => unitName),
  ])
  const queued = queuedStarts(desired, state, nowMs)
  const isDue = (name: string) => (state.observed.has(name) ? state.dirty.has(name) : !queued.has(name))
  const names = [...relevant].filter((name) => state.needsResync || isDue(name))
  state.needsResync = false
  state.dirty.clear()
  try {
    const seen = names.length > 0 ? await driver.observe(names) : []
    for (const [name, unit] of seen) {
      const isChanged = !isDeepStrictEqual(state.observed.get(name), unit)
      state.hints.recordCheck(name, isChanged)
      if (isChanged) state.observed.set(name, unit)
    }
  } catch (error) {
    state.needsResync = true
    throw error
  }
  for (const name of state.observed.keys()) if (!relevant.has(name)) forget(name, state)
}

/** The manager's time to start one unit on a busy machine. */
const START_MS = 15
/** Below START_VISIBLE_WITHIN_MS, so that a start does not time out before it has been observed. */
const MAX_QUEUED_MS = 200

/**
 * The names of just started units that are probably still queued behind other starts. systemd answers queries before
 * it runs jobs, so querying them would delay the starts, and their status reports would delay the remaining claims.
 */
function queuedStarts(
  desired: readonly DesiredUnit[],
  { justStarted, inFlight }: AgentState,
  nowMs: number,
): Set<string> {
  const queuedMs = Math.min(MAX_QUEUED_MS, START_MS * (justStarted.size + inFlight.size - 1))
  const isQueued = ({ uid, desiredState, deleting, exclusive }: DesiredUnit) =>
    desiredState === 'launched' &&
    !deleting &&
    !exclusive &&
    nowMs < (justStarted.get(uid) ?? Number.NEGATIVE_INFINITY) + queuedMs
  return new Set(desired.filter(isQueued).map(({ unitName }) => unitName))
}

/** Memoizes `readUnit` by object and by the other inputs in `cacheKey`. */
const desiredCache = new WeakMap<
  Readonly<Unit>,
  { readonly madeOf: readonly unknown[]; readonly desired: DesiredUnit }
>()

/** Objects are immutable and every pass visits all of them, so each is rendered, hashed and validated once. */
function desiredUnit(unit: Readonly<Unit>, driver: Observer, state: AgentState, now: ObserveInput): DesiredUnit {
  const copy = state.cachedUnits.get(uidOf(unit))
  const cacheKey = [copy, now.online, now.isWaiting(unit), referencesSources(unit) && now.sources]
  const before = desiredCache.get(unit)
  if (before?.madeOf.every((part, index) => part === cacheKey[index])) return before.desired
  const desired = readUnit(unit, driver, copy, now)
  desiredCache.set(unit, { madeOf: cacheKey, desired })
  return desired
}

function referencesSources({ spec }: Readonly<Unit>): boolean {
  return spec.environment !== undefined || spec.credentials !== undefined
}

function readUnit(
  unit: Readonly<Unit>,
  driver: Observer,
  copy: Readonly<Unit> | undefined,
  { online, machineName, sources, exclusive, isWaiting, units }: ObserveInput,
): DesiredUnit {
  const { content } = unit.spec
  // Templates are installed, never started.
  const isForOthers = isTemplate(unitNameOf(unit))
  const isFenced = isExclusive(unit)
  const missing = isWaiting(unit) ? TEMPLATE_PENDING : missingSources(unit, sources)
  const confinement = driver.slices ? confinementDropIns(unit, totalmem(), units) : []
  const file = renderUnit(unit, sources, [...confinement, ...exclusive.dropIns(unit)])
  return {
    uid: uidOf(unit),
    name: unit.metadata.name,
    unitName: unitNameOf(unit),
    hash: restartHash(unit),
    stamp: describeStamp(unit),
    ...(missing === undefined ? { file, filesHash: filesHash(file) } : { file: undefined, filesHash: undefined }),
    contentHash: contentHash(content),
    desiredState: isForOthers ? ('loaded' as const) : effectiveDesiredState(unit),
    generation: unit.metadata.generation,
    createdAt: unit.metadata.creationTimestamp ?? '',
    holder: online && !isForOthers ? (unit.status?.machineName ?? '') : machineName,
    deleting: unit.metadata.deletionTimestamp !== undefined,
    isCached: isStaticUid(uidOf(unit)) || (copy !== undefined && isSameSpec(copy, unit)),
    unsupported:
      unsupportedFields(unit, driver.kind) ??
      (isFenced ? exclusive.refusal(unit) : undefined) ??
      driver.unsupported(file),
    missing,
    startable: online || !isFenced,
    ...(isFenced && { exclusive: claimOf(unit) }),
  }
}

const STATE_PENDING = { message: 'checking its state directories', isPending: true }
const TEMPLATE_PENDING = { message: 'waiting for a referenced template', isPending: true }

function claimOf(unit: Readonly<Unit>): NonNullable<DesiredUnit['exclusive']> {
  return { claimable: hasStoppedFinalizer(unit), confirmed: unit.status?.fencingToken !== undefined }
}

function isSameSpec(copy: Readonly<Unit>, unit: Readonly<Unit>): boolean {
  return copy === unit || copy.spec === unit.spec || isDeepStrictEqual(copy.spec, unit.spec)
}

/** Drops failures of specs that are no longer desired: the new spec may already be running. */
function unitsInBackoff(desired: readonly DesiredUnit[], state: AgentState, nowMs: number): string[] {
  const keys = new Map(desired.map((unit) => [unit.uid, attemptKey(unit)]))
  for (const [uid, { key }] of state.refusals) if (key !== (keys.get(uid) ?? '')) state.refusals.delete(uid)
  return [...state.refusals].filter(([, { retryAtMs }]) => retryAtMs > nowMs).map(([uid]) => uid)
}

/**
 * Retries starts whose job was accepted and then failed. systemd fails a timer, path or socket until the unit that it
 * activates exists, which may be installed a moment later. The start is retried once if any file has been installed
 * since.
 */
export function forgetFailedStarts({ records, observed, installs, startedAfter }: AgentState): void {
  for (const [uid, record] of records) {
    const isFailed = record.started && observed.get(record.unitName)?.jobResult !== undefined
    if (isFailed && (startedAfter.get(uid) ?? 0) < installs) records.set(uid, { ...record, started: false })
  }
}
