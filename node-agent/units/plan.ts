/**
 * Plans the actions for this machine. Pure: the same observation always yields the same sorted actions.
 *
 * Removal is planned one step per pass (stop, remove, release), because a service may take minutes to stop and must not
 * block other units. Its next state change triggers the next pass.
 */
import { isEssentialHostUnit } from '../../crds/unit/unit-name.ts'
import { isRunning, isStopping, type ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { isStaticUid } from '../bound-objects.ts'
import type { Installed, RestartStamp, UnitRecord } from './agent-state.ts'
import type { UnitFile } from './driver.ts'
import type { Gate } from './exclusive.ts'
import type { MissingSource } from './render.ts'

/** The parts of a bound Unit that planning depends on. */
export interface DesiredUnit extends UnitId {
  /** The `restartHash`. A change restarts the unit. */
  readonly hash: string
  /** Present once a rolling restart has reached the unit. */
  readonly stamp?: RestartStamp | undefined
  /** The files to install, including generated drop-ins; undefined while a source is missing. */
  readonly file: UnitFile | undefined
  readonly filesHash: string | undefined
  /** Hash of the content only, as reported in status.hash. */
  readonly contentHash: string
  readonly desiredState: 'inactive' | 'loaded' | 'launched'
  readonly createdAt: string
  readonly generation: number | undefined
  /** `status.machineName`, or '' if unclaimed. */
  readonly holder: string
  readonly deleting: boolean
  /** The object cached on disk is up to date. */
  readonly isCached: boolean
  /** Why the driver cannot run this content. */
  readonly unsupported: string | undefined
  /** A missing source that blocks the start. */
  readonly missing: MissingSource | undefined
  /** Why the machine keeps the unit stopped for now, to protect itself. */
  readonly hold?: string
  /** False for an exclusive unit while the API server is unreachable. */
  readonly startable: boolean
  /** Present for exclusive units. */
  readonly exclusive?: ExclusiveClaim
}

interface ExclusiveClaim {
  /** False while the object could be deleted despite having a holder. */
  readonly claimable: boolean
  /** The status confirms that the holder fences the unit. */
  readonly confirmed: boolean
}

interface UnitId {
  readonly uid: string
  readonly name: string
  readonly unitName: string
}

/** The desired and actual state that one pass plans from. */
export interface Observation {
  readonly machineName: string
  readonly epoch: string
  /** False while objects come from the disk cache. API-managed units are then not claimed, stopped or released. */
  readonly online: boolean
  readonly desired: readonly DesiredUnit[]
  /** The units that this machine holds according to its disk cache and its own claims. */
  readonly heldUnits: readonly UnitId[]
  readonly records: ReadonlyMap<string, UnitRecord>
  /** By unit name. */
  readonly installed: ReadonlyMap<string, Installed>
  readonly observed: ReadonlyMap<string, ObservedUnit>
  /** Gates of exclusive units, by UID. */
  readonly gates: ReadonlyMap<string, Gate>
  /** The machine's lease is valid, so exclusive units may be claimed. */
  readonly hasLease: boolean
  /** UIDs that are busy or in backoff. */
  readonly waiting: ReadonlySet<string>
}

const VERBS = ['claim', 'keep', 'stop', 'remove', 'install', 'start', 'restart', 'release'] as const
export type Verb = (typeof VERBS)[number]

export interface Action extends UnitId {
  readonly do: Verb
  readonly reason: string
}

export function plan(observation: Observation): Action[] {
  const byName: ByName = {
    owners: nameOwners(observation.desired, observation.records),
    records: new Map([...observation.records.values()].map((record) => [record.unitName, record])),
  }
  const actions = observation.desired.flatMap((unit) => planDesired(unit, observation, byName))
  actions.push(...planRemovals(observation, byName))
  if (observation.online) actions.push(...planReleases(observation))
  return actions.filter((action) => !observation.waiting.has(action.uid)).toSorted(byStage)
}

/** Several Units may share a unit name, but a machine can run only one of them. */
interface ByName {
  /** The Unit entitled to each name. */
  readonly owners: ReadonlyMap<string, DesiredUnit>
  /** The unit currently installed under each name. */
  readonly records: ReadonlyMap<string, UnitRecord>
}

/** Picks the owner of each unit name: a static Unit, else the oldest. Ties go to the Unit that is already installed. */
export function nameOwners(
  desired: readonly DesiredUnit[],
  records: ReadonlyMap<string, UnitRecord>,
): ReadonlyMap<string, DesiredUnit> {
  const oldest = new Map<string, DesiredUnit>()
  for (const unit of desired) {
    const other = oldest.get(unit.unitName)
    if (isWanted(unit) && (other === undefined || isOlder(unit, other, records))) oldest.set(unit.unitName, unit)
  }
  return oldest
}

function isWanted(unit: DesiredUnit): boolean {
  return unit.desiredState !== 'inactive' && !unit.deleting
}

function isOlder(one: DesiredUnit, other: DesiredUnit, records: ReadonlyMap<string, UnitRecord>): boolean {
  if (one.createdAt !== other.createdAt) return one.createdAt < other.createdAt
  if (records.has(one.uid) !== records.has(other.uid)) return records.has(one.uid)
  return one.name < other.name
}

function planDesired(unit: DesiredUnit, observation: Observation, byName: ByName): Action[] {
  if (!isWanted(unit)) return []
  if (unit.holder === '')
    return isClaimable(unit, observation) ? [createAction('claim', unit, 'scheduled here and unclaimed')] : []
  if (unit.holder !== observation.machineName) return []
  const keep = unit.isCached ? [] : [createAction('keep', unit, 'the cached object is missing or stale')]
  const isNameFree = (byName.records.get(unit.unitName)?.uid ?? unit.uid) === unit.uid
  if (!isNameFree || byName.owners.get(unit.unitName) !== unit || unit.unsupported !== undefined) return keep
  return [...keep, ...planRun(unit, observation)]
}

function planRun(unit: DesiredUnit, observation: Observation): Action[] {
  const installed = observation.installed.get(unit.unitName)?.filesHash
  const record = observation.records.get(unit.uid)
  if (unit.hold !== undefined) return planHeld(unit, observation)
  // A running unit is unaffected: only the next start needs the missing source.
  if (unit.missing !== undefined) return unit.desiredState === 'loaded' ? planLoaded(unit, observation) : []
  const first = planGate(unit, observation)
  if (first !== undefined) return first === 'wait' ? [] : [createAction(first.do, unit, first.reason)]
  const install = installReason(unit, installed, record, observation.epoch)
  return [
    ...(unit.desiredState === 'loaded' ? planLoaded(unit, observation) : planLaunched(unit, observation, installed)),
    ...(install === undefined ? [] : [createAction('install', unit, install)]),
  ]
}

/** The stop cancels systemd's own restart, and makes the agent start the unit when the hold is over. */
function planHeld(unit: DesiredUnit, { observed, records }: Observation): Action[] {
  const seen = observed.get(unit.unitName)
  const isDue = !isStopping(seen) && (records.get(unit.uid)?.started === true || isRunning(seen))
  return isDue ? [createAction('stop', unit, 'it was using up a resource of the machine')] : []
}

/**
 * Plans the step required by a closed gate: stop the unit if it is running (it has just become exclusive), then claim
 * it again. Returns undefined if the gate does not block the unit, and when offline, where it is not started anyway.
 */
export function planGate(
  unit: Pick<DesiredUnit, 'uid' | 'unitName' | 'desiredState' | 'startable' | 'unsupported' | 'exclusive'>,
  observation: Pick<Observation, 'online' | 'hasLease' | 'gates' | 'observed'>,
): (Pick<Action, 'reason'> & { readonly do: 'stop' | 'claim' }) | 'wait' | undefined {
  const gate = observation.gates.get(unit.uid) ?? 'closed'
  if (unit.exclusive === undefined || !unit.startable || unit.desiredState !== 'launched') return undefined
  if (gate === 'claimed' || (gate === 'open' && unit.exclusive.confirmed)) return undefined
  const seen = observation.observed.get(unit.unitName)
  if (isStopping(seen)) return 'wait'
  if (isRunning(seen)) return { do: 'stop', reason: 'running without an exclusive claim' }
  return isClaimable(unit, observation) ? { do: 'claim', reason: 'a new claim is required to start' } : 'wait'
}

/** An unsupported unit may be claimed without a lease, so that the agent can report why it does not start. */
export function isClaimable(
  { exclusive, unsupported }: Pick<DesiredUnit, 'exclusive' | 'unsupported'>,
  { online, hasLease }: Pick<Observation, 'online' | 'hasLease'>,
): boolean {
  return online && (exclusive === undefined || (exclusive.claimable && (hasLease || unsupported !== undefined)))
}

/** The files survive a reboot, but the runtime links to them do not. */
function installReason(
  unit: DesiredUnit,
  installed: string | undefined,
  record: UnitRecord | undefined,
  epoch: string,
) {
  if (installed === undefined) return 'not installed'
  if (installed !== unit.filesHash) return 'content changed'
  if (record === undefined) return 'installed before, not on record'
  return record.epoch === epoch ? undefined : 'first time in this boot'
}

/**
 * Stops a unit that the agent started, even if it has exited, so that a later `launched` starts it again. As in fleet,
 * a service activated by its timer or socket keeps running.
 */
function planLoaded(unit: DesiredUnit, observation: Observation): Action[] {
  if (isStopping(observation.observed.get(unit.unitName))) return []
  return observation.records.get(unit.uid)?.started === true
    ? [createAction('stop', unit, 'only loaded is desired')]
    : []
}

/**
 * Starts a unit once per content and boot. Changes to generated drop-ins only (a new ConfigMap value) are installed and
 * apply from the next start. Without a record the difference is unknown, so the unit restarts.
 */
function planLaunched(unit: DesiredUnit, observation: Observation, installed: string | undefined): Action[] {
  const record = observation.records.get(unit.uid)
  const isNew = installed !== undefined && installed !== unit.filesHash && record?.hash !== unit.hash
  const ranOld = record?.started === true && record.epoch === observation.epoch && record.hash !== unit.hash
  if (!unit.startable) return []
  if (isNew || ranOld) return [createAction('restart', unit, 'content changed')]
  if (installed !== undefined && wasStarted(record, unit, observation.epoch)) return []
  if (isStopping(observation.observed.get(unit.unitName))) return []
  return [createAction('start', unit, 'launched is desired')]
}

/** A unit that the agent has started once is not started again after a manual stop. */
function wasStarted(record: UnitRecord | undefined, unit: Pick<DesiredUnit, 'hash'>, epoch: string): boolean {
  return record?.started === true && record.hash === unit.hash && record.epoch === epoch
}

/** Removes installed units that are no longer desired. When offline, only static Units can cause a removal. */
function planRemovals(observation: Observation, byName: ByName): Action[] {
  const byUid = new Map(observation.desired.map((unit) => [unit.uid, unit]))
  const isDecided = ({ uid, unitName }: UnitRecord) =>
    observation.online || isStaticUid(uid) || isStaticUid(byName.owners.get(unitName)?.uid ?? '')
  const drops = [...observation.records.values()].filter(isDecided).flatMap((record) => {
    const reason = removalReason(record, byUid.get(record.uid), observation, byName)
    return reason === undefined ? [] : planRemoval(record, reason, observation)
  })
  if (!observation.online) return drops
  const known = new Set([...byName.records.keys(), ...byName.owners.keys()])
  const strays = [...observation.installed.keys()].filter((unitName) => !known.has(unitName))
  return [
    ...drops,
    ...strays.flatMap((unitName) =>
      planRemoval({ uid: `stray:${unitName}`, name: unitName, unitName }, 'no object', observation),
    ),
  ]
}

function removalReason(
  record: UnitRecord,
  unit: DesiredUnit | undefined,
  observation: Observation,
  byName: ByName,
): string | undefined {
  if (unit === undefined) return 'deleted or placed elsewhere'
  if (unit.deleting) return 'being deleted'
  if (unit.desiredState === 'inactive') return 'inactive is desired'
  if (unit.holder !== '' && unit.holder !== observation.machineName) return `held by ${unit.holder}`
  if (byName.owners.get(record.unitName) !== unit) return 'an older Unit has this name'
  return unit.unsupported === undefined ? undefined : 'the driver cannot run its content'
}

function planRemoval(unit: UnitId & Partial<UnitRecord>, reason: string, observation: Observation): Action[] {
  const seen = observation.observed.get(unit.unitName)
  // The running unit may be the machine's own; the driver's `remove` distinguishes the two.
  const isOurs = (unit.epoch ?? observation.epoch) === observation.epoch && !isEssentialHostUnit(unit.unitName)
  if (isOurs && isStopping(seen)) return []
  return [createAction(isOurs && isRunning(seen) ? 'stop' : 'remove', unit, reason)]
}

/** Releases held units that have been removed from this machine. */
function planReleases(observation: Observation): Action[] {
  const byUid = new Map(observation.desired.map((unit) => [unit.uid, unit]))
  const heldOnDisk = observation.heldUnits.filter(({ uid }) => {
    const unit = byUid.get(uid)
    return unit === undefined || !isWanted(unit) || (unit.holder !== '' && unit.holder !== observation.machineName)
  })
  const onDisk = new Set(observation.heldUnits.map(({ uid }) => uid))
  const heldByName = observation.desired.filter(
    (unit) => !isWanted(unit) && unit.holder === observation.machineName && !onDisk.has(unit.uid),
  )
  return [...heldOnDisk, ...heldByName]
    .filter((unit) => !observation.records.has(unit.uid) && !isOrphaned(unit.unitName, observation))
    .map((unit) => createAction('release', unit, 'removed from this machine'))
}

/** Installed without a record, so it may belong to this Unit and still be running. */
function isOrphaned(unitName: string, { installed, records }: Observation): boolean {
  return installed.has(unitName) && ![...records.values()].some((record) => record.unitName === unitName)
}

function createAction(verb: Verb, unit: UnitId, reason: string): Action {
  return { do: verb, uid: unit.uid, name: unit.name, unitName: unit.unitName, reason }
}

function byStage(one: Action, other: Action): number {
  const stages = VERBS.indexOf(one.do) - VERBS.indexOf(other.do)
  if (stages !== 0) return stages
  if (one.unitName !== other.unitName) return one.unitName < other.unitName ? -1 : 1
  return one.uid < other.uid ? -1 : one.uid === other.uid ? 0 : 1
}
