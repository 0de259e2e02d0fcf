/**
 * Writes the status of each unit. Changes within 20 ms are coalesced, and a crash-looping unit causes at most four
 * writes a second.
 */
import type { Logger } from 'pino'
import { isMirror } from '../../crds/machine/mirror.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE, type ActiveReason, READY } from '../../crds/unit/unit-conditions.ts'
import type { Trigger } from '../../crds/unit/unit-trigger.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { findCondition, type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { canonicalJson } from '../../lib/encoding/json.ts'
import type { AgentState } from './agent-state.ts'
import { type BoundUnits, unitNameOf } from './bound-units.ts'
import { claimPatch, type PatchOperation } from './claims.ts'
import type { UnitDriver } from './driver.ts'
import { createIgnoredSettingsChecker, type IgnoredSettingsChecker } from './ignored-settings.ts'
import { createListenerTracker, type ListenerTracker, type ListenerTrackerOptions } from './listeners.ts'
import { type DesiredUnit, nameOwners } from './plan.ts'
import { createReadiness, type Readiness } from './readiness.ts'
import { buildUnitReport, eventForTransition, type UnitEvent, type UnitReport } from './status.ts'
import { computeTriggerStatus, findActiveTriggers } from './triggers.ts'

interface StatusWriterDeps
  extends Pick<ListenerTrackerOptions, 'isPodContainer' | 'onHostSockets' | 'onSocketScanner'> {
  readonly client: Pick<ApiClient, 'patch'>
  readonly driver: Pick<UnitDriver, 'explain' | 'ignored' | 'kind' | 'listening'>
  readonly machineName: string
  readonly units: BoundUnits
  readonly state: AgentState
  readonly onEvent: (unit: Readonly<Unit>, event: UnitEvent, message: string) => void
  readonly signal: AbortSignal
  readonly log: Logger
}

interface StatusWriter {
  /** Schedules a write for each unit whose status may have changed. */
  update(desired: readonly DesiredUnit[]): void
  /** Resolves when no write is in flight. */
  idle(): Promise<void>
}

const MAX_CONCURRENCY = 16
const COALESCE_MS = 20
const MIN_INTERVAL_MS = 250
const RETRY_MS = 1_000
/** Claims unblock starts, so status writes yield to them for up to this long. */
const CLAIMS_FIRST_MS = 300
const CLAIMS_POLL_MS = 25

export function createStatusWriter(deps: StatusWriterDeps): StatusWriter {
  const limit = limiter(MAX_CONCURRENCY)
  const timers = new Map<string, NodeJS.Timeout>()
  const writing = new Map<string, Promise<void>>()
  const again = new Set<string>()
  const lastWriteMs = new Map<string, number>()
  const reports = createReportTracker(deps)

  const schedule = (uid: string, afterMs: number): void => {
    if (deps.signal.aborted || timers.has(uid)) return
    timers.set(uid, setTimeout(() => begin(uid), afterMs).unref())
  }
  const waitsForClaims = claimsFirst(deps.state)
  const begin = (uid: string): void => {
    timers.delete(uid)
    if (writing.has(uid)) again.add(uid)
    else if (waitsForClaims()) schedule(uid, CLAIMS_POLL_MS)
    else start(uid)
  }
  const start = (uid: string): void => {
    const task = write(uid).finally(() => {
      writing.delete(uid)
      if (again.delete(uid)) schedule(uid, MIN_INTERVAL_MS)
    })
    writing.set(uid, task)
  }
  const write = async (uid: string): Promise<void> => {
    try {
      if (await limit(() => writeStatus(uid, reports.of(uid), statusSources, deps)))
        lastWriteMs.set(uid, performance.now())
      else if (deps.units.get(uid) === undefined) lastWriteMs.delete(uid)
    } catch (error) {
      // A failed `test` means that this machine no longer holds the unit, which the informer will report.
      // Rejected credentials are reported once, by the heartbeat.
      if (isApiError(error, 401, 403, 404, 409, 422)) deps.log.debug({ uid, err: error }, 'unit status write rejected')
      else if (!deps.signal.aborted) deps.log.warn({ uid, err: error }, 'failed to write unit status')
      schedule(uid, RETRY_MS)
    }
  }
  const writeSoon = (uid: string): void => {
    const sinceMs = performance.now() - (lastWriteMs.get(uid) ?? Number.NEGATIVE_INFINITY)
    schedule(uid, Math.max(COALESCE_MS, MIN_INTERVAL_MS - sinceMs))
  }
  const statusSources = createStatusSources(deps, writeSoon)
  return {
    update: (desired) => {
      statusSources.readiness.sync(desired)
      statusSources.listens.sync(desired)
      reports.update(desired).forEach(writeSoon)
    },
    idle: async () => {
      await Promise.all(writing.values())
    },
  }
}

function claimsFirst({ inFlight }: AgentState): () => boolean {
  let sinceMs: number | undefined
  return () => {
    if (inFlight.size === 0) sinceMs = undefined
    else sinceMs ??= performance.now()
    return sinceMs !== undefined && performance.now() - sinceMs < CLAIMS_FIRST_MS
  }
}

/** The inputs of a report, compared by identity. */
type ReportParts = readonly unknown[]

/** Tracks the reports of the units that this machine held in the last pass. */
function createReportTracker({ state, machineName }: StatusWriterDeps) {
  let held: ReadonlyMap<string, DesiredUnit> = new Map()
  let owners: ReadonlyMap<string, DesiredUnit> = new Map()
  let triggers: ReadonlyMap<string, Trigger> = new Map()
  let parts: ReadonlyMap<string, ReportParts> = new Map()
  const partsOf = (unit: DesiredUnit): ReportParts => {
    const { uid, unitName } = unit
    const onMachine = [state.observed.get(unitName), state.installed.get(unitName), owners.get(unitName)?.uid]
    const inTransition = [state.justStarted.has(uid), state.departingSinceMs.has(uid)]
    return [
      unit,
      ...onMachine,
      ...inTransition,
      state.records.get(uid),
      state.refusals.get(uid),
      triggers.get(unitName),
    ]
  }
  return {
    /** Returns the UIDs of the units whose report may have changed. */
    update(desired: readonly DesiredUnit[]): string[] {
      const before = parts
      held = new Map(desired.filter(({ holder }) => holder === machineName).map((unit) => [unit.uid, unit]))
      owners = nameOwners(desired, state.records)
      triggers = findActiveTriggers(held.values(), state.observed)
      parts = new Map([...held].map(([uid, unit]) => [uid, partsOf(unit)]))
      const isOther = ([uid, now]: [string, ReportParts]) =>
        now.some((part, index) => part !== before.get(uid)?.[index])
      return [...parts].filter(isOther).map(([uid]) => uid)
    },
    /** Undefined if the unit is gone, not held or not yet started. */
    of(uid: string): UnitReport | undefined {
      const unit = held.get(uid)
      return unit && buildUnitReport(unit, owners.get(unit.unitName), state, triggers.get(unit.unitName))
    },
  }
}

/** Sources of status other than the service manager's unit state. */
interface StatusSources {
  readonly ignored: IgnoredSettingsChecker
  readonly readiness: Readiness
  readonly listens: ListenerTracker
}

/** `onUpdate` is called when the status of a unit needs an update. */
function createStatusSources(deps: StatusWriterDeps, onUpdate: (uid: string) => void): StatusSources {
  return {
    ignored: createIgnoredSettingsChecker({ ...deps, onChecked: onUpdate }),
    readiness: createReadiness({ ...deps, onChange: onUpdate }),
    listens: createListenerTracker({ ...deps, onChange: onUpdate }),
  }
}

/** Returns whether the status was written. */
async function writeStatus(
  uid: string,
  reportNow: UnitReport | undefined,
  { ignored, readiness, listens }: StatusSources,
  deps: StatusWriterDeps,
): Promise<boolean> {
  const report = await addExplanation(reportNow, uid, deps)
  const found = deps.units.get(uid)
  if (report === undefined || found === undefined) return false
  const { name } = found.metadata
  const send = async (body: PatchOperation[]): Promise<Readonly<Unit>> => {
    const call = { signal: deps.signal }
    const written = await deps.client.patch(Unit, name, { type: 'json', subresource: 'status', body, ...call })
    deps.units.recordWrite(written)
    return written
  }
  // A mirror is always held by the machine that has the static Unit.
  const isNew = isMirror(found) && !found.status?.machineName
  const unit = isNew ? await send(claimPatch(found, deps.machineName, new Date())) : found
  const reported = { ...report, ...listens.get(unitNameOf(unit)) }
  const body = statusPatch(unit, reported, deps.machineName, new Date(), [
    ignored.conditionOf(unit),
    readiness.conditionOf(unit),
  ])
  if (body === undefined) return false
  const before = findCondition(unit.status?.conditions, ACTIVE)?.reason
  await send(body)
  const event = eventForTransition(before, report.active.reason)
  if (event) deps.onEvent(unit, event, report.active.message)
  return true
}

async function addExplanation(
  report: UnitReport | undefined,
  uid: string,
  { driver, units }: StatusWriterDeps,
): Promise<UnitReport | undefined> {
  const unit = report?.needsExplanation ? units.get(uid) : undefined
  if (report === undefined || unit === undefined) return report
  const why = await driver.explain(unit.spec.unitName ?? unit.metadata.name)
  if (why === '' || report.active.message.includes(why)) return report
  const reported = report.active.message
  // The explanation often starts with the existing message; avoid repeating it.
  const message = report.active.reason === 'Failed' || why.startsWith(reported) ? why : `${reported}: ${why}`
  return { ...report, active: { ...report.active, message } }
}

/** Returns the patch that applies `report`, or undefined if the status is up to date. */
export function statusPatch(
  unit: Readonly<Unit>,
  report: UnitReport,
  machineName: string,
  now: Date,
  also: readonly (NewCondition | undefined)[] = [],
): PatchOperation[] | undefined {
  const { status } = unit
  if (status === undefined || status.machineName !== machineName) return undefined
  // Drop the Ready condition when the probe is removed.
  const before = status.conditions?.filter(({ type }) => type !== READY || unit.spec.readinessProbe !== undefined)
  const reported = [activeCondition(report, unit), ...also].filter((one) => one !== undefined)
  const conditions = reported.reduce((list, one) => setCondition(list, one, now), before ?? [])
  // Clear the token before removing the fence: while it is set, controllers assume that the machine fences the unit.
  const isFreed = unit.spec.failover !== 'exclusive' && status.fencingToken !== undefined
  const changes = [
    ...(isFreed ? change('fencingToken', status.fencingToken, undefined) : []),
    ...change('currentState', status.currentState, report.currentState),
    ...change('systemd', status.systemd, report.systemd),
    ...('listens' in report ? change('listens', status.listens, report.listens) : []),
    ...change('trigger', status.trigger, computeTriggerStatus(status, report, now)),
    ...change('hash', status.hash, report.hash),
    ...change('observedGeneration', status.observedGeneration, report.generation),
    ...change('conditions', status.conditions, conditions),
  ]
  if (changes.length === 0) return undefined
  const seen: PatchOperation = { op: 'test', path: '/metadata/resourceVersion', value: unit.metadata.resourceVersion }
  return [{ op: 'test', path: '/status/machineName', value: machineName }, ...(isFreed ? [seen] : []), ...changes]
}

/** Preserves the reported reason for an inactive unit after the agent and the manager have lost it. */
function activeCondition({ active, isGuess, generation }: UnitReport, { status }: Readonly<Unit>): NewCondition {
  const about = { type: ACTIVE, ...(generation === undefined ? {} : { observedGeneration: generation }) }
  const before = findCondition(status?.conditions, ACTIVE)
  const isKnown = isGuess && before?.status === 'False' && before.observedGeneration === generation
  if (!isKnown || !INACTIVE_REASONS.has(before.reason)) return { ...about, ...active }
  return { ...about, status: before.status, reason: before.reason, message: before.message }
}

const INACTIVE_REASONS: ReadonlySet<string> = new Set<ActiveReason>(['Completed', 'Exited', 'Skipped'])

function change(field: string, before: unknown, after: unknown): PatchOperation[] {
  // Servers may reorder keys.
  if (canonicalJson(before) === canonicalJson(after)) return []
  const path = `/status/${field}`
  return after === undefined ? [{ op: 'remove', path }] : [{ op: 'add', path, value: after }]
}
