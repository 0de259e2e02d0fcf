/**
 * The scheduler's state between rounds: machines, units and pending work, updated incrementally. A decision is assumed
 * to succeed, and its unit is skipped, until the informer reports a different version of the unit. The write is
 * conditional on the version that was decided on, so any later version is authoritative.
 */

import type { Machine } from '../../../crds/machine/machine.ts'
import { heldBy } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { SCHEDULED } from '../../../crds/unit/unit-conditions.ts'
import { isTemplate } from '../../../crds/unit/unit-name.ts'
import { isBoundByOwner, isParent } from '../../../crds/unit/unit-set.ts'
import { findCondition, hasSameCondition, type NewCondition } from '../../../lib/controller/conditions.ts'
import { hasDurableState } from '../../../lib/domain/backups/state-directories.ts'
import { findEvictionReason } from '../choose.ts'
import { isSupportConditionStale } from '../conditions.ts'
import { getPlacementRequest, reusePlacementRequest } from '../rules/placement-request.ts'
import type { Host, PlacementRequest } from '../rules/rule.ts'
import { type ClusterCache, createCluster } from './cluster.ts'
import { createRejectionCache, type RejectionCache } from './rejections.ts'

export interface Cache {
  setMachine(machine: Readonly<Machine>): void
  removeMachine(name: string): void
  setUnit(unit: Readonly<Unit>): void
  removeUnit(name: string): void
  setTime(nowMs: number, wallMs: number): void
  /** Assumes that the unit is on this machine ('' for none). `newConditions`: the conditions being written. */
  assume(name: string, machine: string, newConditions?: readonly NewCondition[]): void
  /** Drops the assumption after a failed write. */
  forget(name: string): void
  readonly cluster: ClusterCache
  readonly rejections: RejectionCache
  /** Units by the action that they need. */
  readonly workLists: Readonly<Record<WorkList, ReadonlyMap<string, Readonly<Unit>>>>
  /** Returns the unit if it is placed and the scheduler owns its binding. */
  boundUnit(name: string): Readonly<Unit> | undefined
  /** A change since the last round may alter a decision. */
  readonly isDue: boolean
  /** When elapsed time may alter a decision, or Infinity. */
  readonly dueAtMs: number
  /** `hasPendingConditions`: the round's decisions change the messages of other pending units. */
  endRound(hasPendingConditions: boolean): void
  /** Describes the first difference from a cache built from these objects, if any. */
  findInconsistency(machines: readonly Readonly<Machine>[], units: readonly Readonly<Unit>[]): string | undefined
}

/**
 * `pending` needs a machine, `unbinding` must be unbound, `unexplained` needs its PlacementSupported condition updated.
 */
export type WorkList = 'pending' | 'unbinding' | 'unexplained'

/** A decision that the informer has not confirmed yet. */
interface Assumed {
  readonly machine: string
  /** The unit's resourceVersion at the time of the decision. */
  readonly version: string | undefined
  readonly conditions: readonly NewCondition[] | undefined
  /** `State.changes` at the time of the decision. */
  readonly changes: number
}

interface Entry {
  unit: Readonly<Unit>
  /** Undefined for an inactive unit. */
  request: PlacementRequest | undefined
  assumed: Assumed | undefined
  /** The machine that the unit is bound to, if that machine does not exist. */
  missingMachine: string
}

interface State {
  readonly awaitsStateLocation: boolean
  readonly cluster: ClusterCache
  readonly entries: Map<string, Entry>
  readonly workLists: Readonly<Record<WorkList, Map<string, Readonly<Unit>>>>
  /** Names of units bound to a nonexistent machine, by machine name. */
  readonly missing: Map<string, Set<string>>
  isDue: boolean
  /** Counts the changes that make a round due. */
  changes: number
}

/** With `awaitsStateLocation`, a unit with durable state is not placed until it has `status.state`. */
export function createCache({ awaitsStateLocation = false } = {}): Cache {
  const cluster = createCluster()
  const workLists = { pending: new Map(), unbinding: new Map(), unexplained: new Map() }
  const state: State = {
    awaitsStateLocation,
    cluster,
    workLists,
    entries: new Map(),
    missing: new Map(),
    isDue: true,
    changes: 0,
  }
  const boundUnit = (name: string) => findSchedulerBoundUnit(state, name)
  return {
    cluster,
    workLists,
    boundUnit,
    rejections: createRejectionCache(cluster),
    setMachine: (machine) => {
      if (cluster.setMachine(machine)) markDue(state)
      placeAll(state, state.missing.get(machine.metadata.name))
    },
    removeMachine: (name) => {
      markDue(state)
      placeAll(state, cluster.removeMachine(name))
    },
    setUnit: (unit) => setUnit(state, unit),
    removeUnit: (name) => removeUnit(state, name),
    assume: (name, machine, newConditions) => assume(state, name, machine, newConditions),
    forget: (name) => forget(state, name),
    setTime: (nowMs, wallMs) => {
      if (cluster.setTime(nowMs, wallMs)) markDue(state)
    },
    get isDue() {
      return state.isDue
    },
    get dueAtMs() {
      return cluster.dueAtMs
    },
    endRound: (hasPendingConditions) => {
      // A new placement may force the eviction of another unit.
      state.isDue = [...cluster.rechecks].some(boundUnit)
      if (hasPendingConditions) markDue(state)
    },
    findInconsistency: (machines, units) => findInconsistency(state, machines, units),
  }
}

function markDue(state: State): void {
  state.isDue = true
  state.changes++
}

function findSchedulerBoundUnit({ entries, cluster }: State, name: string): Readonly<Unit> | undefined {
  const entry = entries.get(name)
  return entry?.request && !entry.assumed && cluster.hostOf(entry.request) && isBoundByScheduler(entry.unit)
    ? entry.unit
    : undefined
}

function setUnit(state: State, unit: Readonly<Unit>): void {
  const { name, resourceVersion } = unit.metadata
  const known = state.entries.get(name)
  const before = known?.unit
  const entry: Entry = known ?? { unit, request: undefined, assumed: undefined, missingMachine: '' }
  state.entries.set(name, entry)
  entry.unit = unit
  if (entry.assumed && entry.assumed.version !== resourceVersion) endAssumption(state, name, entry)
  else if (before && workListOf(state, unit) === 'pending' && !hasSameScheduledCondition(unit, before)) markDue(state)
  if (isBoundByScheduler(unit) && !(before && isBoundByScheduler(before))) state.cluster.rechecks.add(name)
  if (workListOf(state, unit) !== (before && workListOf(state, before))) markDue(state)
  const request = before ? reusePlacementRequest(unit, before) : getPlacementRequest(unit)
  setRequest(state, entry, isActiveUnit(unit) ? request : undefined)
  place(state, name, entry)
  updateWorkLists(state, name, entry)
}

/** Detects that another client changed or removed the Scheduled condition. */
function hasSameScheduledCondition({ status }: Readonly<Unit>, { status: before }: Readonly<Unit>): boolean {
  const previousCondition = findCondition(before?.conditions, SCHEDULED)
  return previousCondition
    ? hasSameCondition(status?.conditions, previousCondition)
    : findCondition(status?.conditions, SCHEDULED) === undefined
}

function removeUnit(state: State, name: string): void {
  const entry = state.entries.get(name)
  if (!entry) return
  state.entries.delete(name)
  setRequest(state, entry, undefined)
  setMissing(state, name, entry, '')
  updateWorkLists(state, name, undefined)
  markDue(state)
}

function assume(state: State, name: string, machine: string, newConditions?: readonly NewCondition[]): void {
  const entry = state.entries.get(name)
  if (!entry) return
  entry.assumed = {
    machine,
    conditions: newConditions,
    version: entry.unit.metadata.resourceVersion,
    changes: state.changes,
  }
  place(state, name, entry)
  updateWorkLists(state, name, entry)
}

/** Rechecks the unit, which was skipped while its decision was assumed. */
function endAssumption(state: State, name: string, entry: Entry): void {
  const { request, unit, assumed } = entry
  const host = request && state.cluster.hostOf(request)
  if (host && findEvictionReason(request, state.cluster, host)) {
    state.cluster.rechecks.add(name)
    markDue(state)
  }
  // No new round is needed if the conditions were written and nothing has changed since.
  const isStored = assumed?.conditions?.every((each) => hasSameCondition(unit.status?.conditions, each)) ?? false
  if (workListOf(state, unit) !== undefined && !(isStored && assumed?.changes === state.changes)) markDue(state)
  entry.assumed = undefined
}

function forget(state: State, name: string): void {
  const entry = state.entries.get(name)
  if (!entry?.assumed) return
  endAssumption(state, name, entry)
  markDue(state)
  place(state, name, entry)
  updateWorkLists(state, name, entry)
}

function setRequest(state: State, entry: Entry, wanted: PlacementRequest | undefined): void {
  if (entry.request === wanted) return
  if (entry.request) state.cluster.removeRequest(entry.request)
  if (wanted) state.cluster.addRequest(wanted)
  entry.request = wanted
  markDue(state)
}

function placeAll(state: State, names: Iterable<string> = []): void {
  for (const name of [...names]) {
    const entry = state.entries.get(name)
    if (entry) place(state, name, entry)
  }
}

/** Places the unit on its assumed machine, or else on the one in its spec. */
function place(state: State, name: string, entry: Entry): void {
  const { cluster } = state
  const machine = entry.request ? (entry.assumed?.machine ?? entry.unit.spec.machineName ?? '') : ''
  const host = cluster.getHost(machine)
  setMissing(state, name, entry, host ? '' : machine)
  if (!entry.request || cluster.hostOf(entry.request) === host) return
  cluster.remove(entry.request)
  if (host) cluster.place(entry.request, host)
  markDue(state)
}

function setMissing({ missing }: State, name: string, entry: Entry, machine: string): void {
  if (entry.missingMachine === machine) return
  const before = missing.get(entry.missingMachine)
  before?.delete(name)
  if (before?.size === 0) missing.delete(entry.missingMachine)
  if (machine !== '') missing.set(machine, (missing.get(machine) ?? new Set()).add(name))
  entry.missingMachine = machine
}

function updateWorkLists(state: State, name: string, entry: Entry | undefined): void {
  const { workLists } = state
  const need = entry && !entry.assumed ? workListOf(state, entry.unit) : undefined
  for (const each of ['pending', 'unbinding', 'unexplained'] as const) {
    if (entry && each === need) workLists[each].set(name, entry.unit)
    else workLists[each].delete(name)
  }
}

function workListOf({ awaitsStateLocation }: State, unit: Readonly<Unit>): WorkList | undefined {
  const { metadata, spec } = unit
  if (metadata.deletionTimestamp) return undefined
  if (!isBoundByOwner(unit)) {
    const isPlaced = isActiveUnit(unit) && !isParent(unit)
    if (!isPlaced && spec.machineName) return 'unbinding'
    if (!isActiveUnit(unit)) return undefined
    if (isPlaced && !spec.machineName && !isTemplate(spec.unitName ?? metadata.name))
      return awaitsStateLocation && isStateLocationUnknown(unit) ? undefined : 'pending'
  }
  return isSupportConditionStale(unit) ? 'unexplained' : undefined
}

/** A new unit may inherit the state of a deleted one. The data-copies controller reports that in `status.state`. */
function isStateLocationUnknown(unit: Readonly<Unit>): boolean {
  return unit.status?.state === undefined && hasDurableState(unit)
}

/** Whether the unit should be on a machine. */
export function isActiveUnit({ spec }: Readonly<Unit>): boolean {
  return spec.desiredState !== 'inactive'
}

/**
 * Whether the scheduler owns the unit's binding. An instance of a Global unit is bound by its owner, and a
 * held unit by its VolumeTransfer.
 */
function isBoundByScheduler(unit: Readonly<Unit>): boolean {
  const { metadata, spec } = unit
  if (metadata.deletionTimestamp || !isActiveUnit(unit) || !spec.machineName) return false
  return !isBoundByOwner(unit) && !isParent(unit) && !heldBy(unit)
}

function findInconsistency(
  { cluster, entries }: State,
  machines: readonly Readonly<Machine>[],
  units: readonly Readonly<Unit>[],
): string | undefined {
  const { hosts } = cluster
  if (hosts.length !== machines.length) return `${hosts.length} machines, should be ${machines.length}`
  if (entries.size !== units.length) return `${entries.size} units, should be ${units.length}`
  for (const machine of machines)
    if (cluster.getHost(machine.metadata.name)?.machine !== machine)
      return `machine ${machine.metadata.name} is out of date`
  const counts = new Map<Host, number>()
  for (const unit of units) {
    const entry = entries.get(unit.metadata.name)
    if (entry?.unit !== unit) return `unit ${unit.metadata.name} is out of date`
    const host = entry.request && cluster.hostOf(entry.request)
    if (host) counts.set(host, (counts.get(host) ?? 0) + 1)
  }
  for (const host of hosts) {
    const count = counts.get(host) ?? 0
    if (host.requests.size !== count) return `${host.requests.size} units on ${host.name}, should be ${count}`
  }
  return cluster.findInconsistency()
}
