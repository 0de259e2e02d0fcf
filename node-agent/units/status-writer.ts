/**
 * Tells the API what became of each unit, in as few writes as that takes: states that follow each other within 20 ms are
 * one write, and a unit that keeps falling over costs four a second, not one a fall.
 */
import type { Logger } from 'pino'
import { isMirror } from '../../crds/mirror.ts'
import { Unit } from '../../crds/unit.ts'
import { ACTIVE, type ActiveReason, READY } from '../../crds/unit-conditions.ts'
import { isApiError } from '../../lib/api-error.ts'
import type { ApiClient } from '../../lib/client.ts'
import { findCondition, type NewCondition, setCondition } from '../../lib/conditions.ts'
import { canonicalJson } from '../../lib/json.ts'
import type { AgentState } from './agent-state.ts'
import { type BoundUnits, unitNameOf } from './bound-units.ts'
import { claimPatch, type PatchOperation } from './claims.ts'
import type { UnitDriver } from './driver.ts'
import { createIgnored, type Ignored } from './ignored.ts'
import { limiter } from './limiter.ts'
import { createListens, type Listens, type ListensOptions } from './listens.ts'
import { type DesiredUnit, nameOwners } from './plan.ts'
import { createReadiness, type Readiness } from './readiness.ts'
import { eventOf, reportOf, type UnitEvent, type UnitReport } from './status.ts'

interface StatusWriterDeps extends Pick<ListensOptions, 'isOfPod' | 'onOthers'> {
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
  /** Takes in the units of a round. Soon after, the status of each is written that has to change. */
  update(desired: readonly DesiredUnit[]): void
  /** Settles when what is being written is written. */
  idle(): Promise<void>
}

const AT_ONCE = 16
const COALESCE_MS = 20
const MIN_INTERVAL_MS = 250
const RETRY_MS = 1_000
/** Claims let units start, so for so long they go first; whether any are left is looked at so often. */
const CLAIMS_FIRST_MS = 300
const CLAIMS_POLL_MS = 25

export function createStatusWriter(deps: StatusWriterDeps): StatusWriter {
  const limit = limiter(AT_ONCE)
  const timers = new Map<string, NodeJS.Timeout>()
  const writing = new Map<string, Promise<void>>()
  const again = new Set<string>()
  const lastWriteMs = new Map<string, number>()
  const reports = reportsOf(deps)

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
      if (await limit(() => writeStatus(uid, reports.of(uid), askers, deps))) lastWriteMs.set(uid, performance.now())
      else if (deps.units.get(uid) === undefined) lastWriteMs.delete(uid)
    } catch (error) {
      // A failed test means that the unit is no longer ours to report on; the informer will say so.
      // Rejected credentials are reported once, by the heartbeat.
      if (isApiError(error, 401, 403, 404, 409, 422)) deps.log.debug({ uid, err: error }, 'status not ours to write')
      else if (!deps.signal.aborted) deps.log.warn({ uid, err: error }, 'status not written')
      schedule(uid, RETRY_MS)
    }
  }
  const writeSoon = (uid: string): void => {
    const sinceMs = performance.now() - (lastWriteMs.get(uid) ?? Number.NEGATIVE_INFINITY)
    schedule(uid, Math.max(COALESCE_MS, MIN_INTERVAL_MS - sinceMs))
  }
  const askers = askersOf(deps, writeSoon)
  return {
    update: (desired) => {
      askers.readiness.follow(desired)
      askers.listens.follow(desired)
      reports.update(desired).forEach(writeSoon)
    },
    idle: async () => {
      await Promise.all(writing.values())
    },
  }
}

function claimsFirst({ busy }: AgentState): () => boolean {
  let sinceMs: number | undefined
  return () => {
    if (busy.size === 0) sinceMs = undefined
    else sinceMs ??= performance.now()
    return sinceMs !== undefined && performance.now() - sinceMs < CLAIMS_FIRST_MS
  }
}

/** Everything a report is made of, by reference: as long as these are the same, so is the report. */
type ReportParts = readonly unknown[]

/** Reports on the units of the last round that this machine holds. */
function reportsOf({ state, machineName }: StatusWriterDeps) {
  let held: ReadonlyMap<string, DesiredUnit> = new Map()
  let owners: ReadonlyMap<string, DesiredUnit> = new Map()
  let parts: ReadonlyMap<string, ReportParts> = new Map()
  const partsOf = (unit: DesiredUnit): ReportParts => {
    const { uid, unitName } = unit
    const onMachine = [state.observed.get(unitName), state.installed.get(unitName), owners.get(unitName)?.uid]
    return [unit, ...onMachine, state.records.get(uid), state.refusals.get(uid), state.justStarted.has(uid)]
  }
  return {
    /** Uids of the units whose report may have become another one. */
    update(desired: readonly DesiredUnit[]): string[] {
      const before = parts
      held = new Map(desired.filter(({ holder }) => holder === machineName).map((unit) => [unit.uid, unit]))
      owners = nameOwners(desired, state.records)
      parts = new Map([...held].map(([uid, unit]) => [uid, partsOf(unit)]))
      const isOther = ([uid, now]: [string, ReportParts]) =>
        now.some((part, index) => part !== before.get(uid)?.[index])
      return [...parts].filter(isOther).map(([uid]) => uid)
    },
    /** As of now; undefined when there is nothing to say (gone, not held, still in the making). */
    of(uid: string): UnitReport | undefined {
      const unit = held.get(uid)
      return unit && reportOf(unit, owners.get(unit.unitName), state)
    },
  }
}

/** Who find out what the manager does not say by itself. */
interface Askers {
  readonly ignored: Ignored
  readonly readiness: Readiness
  readonly listens: Listens
}

/** `onNews`: there is something else to say about this unit. */
function askersOf(deps: StatusWriterDeps, onNews: (uid: string) => void): Askers {
  return {
    ignored: createIgnored({ ...deps, onKnown: onNews }),
    readiness: createReadiness({ ...deps, onChange: onNews }),
    listens: createListens({ ...deps, onChange: onNews }),
  }
}

/** True when something was written. */
async function writeStatus(
  uid: string,
  reportNow: UnitReport | undefined,
  { ignored, readiness, listens }: Askers,
  deps: StatusWriterDeps,
): Promise<boolean> {
  const report = await explained(reportNow, uid, deps)
  const found = deps.units.get(uid)
  if (report === undefined || found === undefined) return false
  const { name } = found.metadata
  const send = async (body: PatchOperation[]): Promise<Readonly<Unit>> => {
    const call = { signal: deps.signal }
    const written = await deps.client.patch(Unit, name, { type: 'json', subresource: 'status', body, ...call })
    deps.units.learn(written)
    return written
  }
  // What it shows is held by this machine, whoever asks.
  const isNew = isMirror(found) && !found.status?.machineName
  const unit = isNew ? await send(claimPatch(found, deps.machineName, new Date())) : found
  const said = { ...report, ...listens.of(unitNameOf(unit)) }
  const body = statusPatch(unit, said, deps.machineName, new Date(), [
    ignored.conditionOf(unit),
    readiness.conditionOf(unit),
  ])
  if (body === undefined) return false
  const before = findCondition(unit.status?.conditions, ACTIVE)?.reason
  await send(body)
  const event = eventOf(before, report.active.reason)
  if (event) deps.onEvent(unit, event, report.active.message)
  return true
}

async function explained(
  report: UnitReport | undefined,
  uid: string,
  { driver, units }: StatusWriterDeps,
): Promise<UnitReport | undefined> {
  const unit = report?.worthExplaining ? units.get(uid) : undefined
  if (report === undefined || unit === undefined) return report
  const why = await driver.explain(unit.spec.unitName ?? unit.metadata.name)
  if (why === '' || report.active.message.includes(why)) return report
  const said = report.active.message
  // The explanation often begins with what was said already: it is told once.
  const message = report.active.reason === 'Failed' || why.startsWith(said) ? why : `${said}: ${why}`
  return { ...report, active: { ...report.active, message } }
}

/** The patch that makes the object say `report`; undefined when it says so already. */
export function statusPatch(
  unit: Readonly<Unit>,
  report: UnitReport,
  machineName: string,
  now: Date,
  also: readonly (NewCondition | undefined)[] = [],
): PatchOperation[] | undefined {
  const { status } = unit
  if (status === undefined || status.machineName !== machineName) return undefined
  // One that had a probe says no more how that went.
  const before = status.conditions?.filter(({ type }) => type !== READY || unit.spec.readinessProbe !== undefined)
  const said = [activeOf(report, unit), ...also].filter((one) => one !== undefined)
  const conditions = said.reduce((list, one) => setCondition(list, one, now), before ?? [])
  // Said before the fence is taken down: as long as it stands, its machine counts as one that stops the unit by itself.
  const isFreed = unit.spec.failover !== 'exclusive' && status.fencingToken !== undefined
  const changes = [
    ...(isFreed ? change('fencingToken', status.fencingToken, undefined) : []),
    ...change('currentState', status.currentState, report.currentState),
    ...change('systemd', status.systemd, report.systemd),
    ...('listens' in report ? change('listens', status.listens, report.listens) : []),
    ...change('hash', status.hash, report.hash),
    ...change('observedGeneration', status.observedGeneration, report.generation),
    ...change('conditions', status.conditions, conditions),
  ]
  if (changes.length === 0) return undefined
  const seen: PatchOperation = { op: 'test', path: '/metadata/resourceVersion', value: unit.metadata.resourceVersion }
  return [{ op: 'test', path: '/status/machineName', value: machineName }, ...(isFreed ? [seen] : []), ...changes]
}

/** Why a unit is at rest outlives an agent and a manager that have forgotten it. */
function activeOf({ active, isGuess, generation }: UnitReport, { status }: Readonly<Unit>): NewCondition {
  const about = { type: ACTIVE, ...(generation === undefined ? {} : { observedGeneration: generation }) }
  const before = findCondition(status?.conditions, ACTIVE)
  const isKnown = isGuess && before?.status === 'False' && before.observedGeneration === generation
  if (!isKnown || !AT_REST.has(before.reason)) return { ...about, ...active }
  return { ...about, status: before.status, reason: before.reason, message: before.message }
}

const AT_REST: ReadonlySet<string> = new Set<ActiveReason>(['Completed', 'Exited', 'Skipped'])

function change(field: string, before: unknown, after: unknown): PatchOperation[] {
  // Servers may store members in another order.
  if (canonicalJson(before) === canonicalJson(after)) return []
  const path = `/status/${field}`
  return after === undefined ? [{ op: 'remove', path }] : [{ op: 'add', path, value: after }]
}
