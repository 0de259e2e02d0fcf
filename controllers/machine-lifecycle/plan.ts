/** Plans the response to lost and deleted machines, sorted by machine, then unit. Pure. */
import type { Machine } from '../../crds/machine/machine.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { finalizersForBinding, hasStoppedFinalizer } from '../../lib/domain/workloads/unit-exclusive.ts'
import { machinesOfUnit } from '../../lib/domain/workloads/unit-state.ts'
import { abbreviateList } from '../../lib/util/text.ts'

export interface Observed {
  readonly machines: readonly Readonly<Machine>[]
  readonly units: readonly Readonly<Unit>[]
  readonly verdict: LeaseVerdict
}

/** The machines' liveness according to their leases. */
export interface LeaseVerdict {
  /** Machines whose lease has expired. */
  readonly expired: ReadonlySet<string>
  /** False if no machine is renewing. Individual failures then cannot be detected, so nothing may be moved. */
  readonly isReliable: boolean
}

export type Action =
  | UniquenessUpdate
  /** Sets Ready=Unknown. */
  | { readonly do: 'mark'; readonly machine: Readonly<Machine>; readonly reason: string }
  /** Unbinds the unit for rescheduling. */
  | {
      readonly do: 'release'
      readonly unit: Readonly<Unit>
      readonly machine: string
      readonly reason: string
      /** Leaves it to the agent to confirm that the unit has stopped. */
      readonly keepsHolder?: boolean
      /** Defaults to MachineLost. */
      readonly eventReason?: string
    }
  /** Records an Event that the unit stays on its lost machine. */
  | { readonly do: 'keep'; readonly unit: Readonly<Unit>; readonly machine: string; readonly reason: string }
  /** Marks the state of a unit that stays as unknown. */
  | { readonly do: 'doubt'; readonly unit: Readonly<Unit>; readonly machine: string; readonly reason: string }
  /** Adds or removes the finalizer that keeps the object until its holder has stopped the unit. */
  | {
      readonly do: 'guard' | 'unguard'
      readonly unit: Readonly<Unit>
      readonly machine: string
      readonly reason: string
    }

export const READY = 'Ready'
export const LEASE_EXPIRED = 'LeaseExpired'

export function plan({ machines, units, verdict }: Observed): Action[] {
  const known = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  const toMark = new Set(
    machines.filter((m) => verdict.expired.has(m.metadata.name) && !isMarkedUnknown(m)).map(nameOf),
  )
  // Only after the informer shows Ready=Unknown: the scheduler shares it, so it will not bind to the machine again.
  const lost = new Set(machines.filter((m) => verdict.expired.has(m.metadata.name) && isMarkedUnknown(m)).map(nameOf))
  const marks = machines
    .filter((machine) => toMark.has(nameOf(machine)))
    .map((machine): Action => ({ do: 'mark', machine, reason: 'the machine stopped renewing its lease' }))
  const unitActions = units.flatMap((unit): Action[] => {
    const at = machinesOfUnit(unit)
    const gone = at.find((machine) => !known.has(machine))
    // A mirror is deleted with the Machine that owns it.
    if (gone !== undefined) return isMirror(unit) ? [] : removed(unit, gone, verdict)
    const expired = at.find((machine) => lost.has(machine))
    if (expired !== undefined && verdict.isReliable) return expire(unit, expired)
    return []
  })
  const kept = units.flatMap((unit) => keep(unit, toMark))
  const guards = units.flatMap((unit) => planFinalizer(unit) ?? [])
  const actions = [...marks, ...findDuplicateIds(machines), ...unitActions, ...kept, ...guards]
  return actions.toSorted((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1))
}

function nameOf({ metadata }: Readonly<Machine>): string {
  return metadata.name
}

export function isMarkedUnknown({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, READY)?.status === 'Unknown'
}

/**
 * A deleted Machine will not return but may still be running, so an exclusive unit is released only after the lease has
 * expired and the machine has fenced it. The verdict need not be trusted, because a deleted machine cannot renew.
 */
function removed(unit: Readonly<Unit>, machine: string, { expired }: LeaseVerdict): Action[] {
  if (isHeldExclusively(unit, machine) && !expired.has(machine)) return []
  return [{ do: 'release', unit, machine, reason: `machine ${machine} does not exist` }]
}

/** A holder that has not confirmed fencing may still be running an exclusive unit. */
function expire(unit: Readonly<Unit>, machine: string): Action[] {
  const { failover } = unit.spec
  const reason = `machine ${machine} is lost: its lease ran out`
  // A restore or revert has given the unit its state on another machine.
  const hasStateElsewhere = (unit.status?.state?.machineName ?? machine) !== machine
  const stays =
    (failover === 'none' && !hasStateElsewhere) || (failover === 'exclusive' && isUnconfirmed(unit, machine))
  if (!stays) return [{ do: 'release', unit, machine, reason }]
  return hasKnownState(unit) ? [{ do: 'doubt', unit, machine, reason }] : []
}

/** The agent reports the state again when it returns. */
function hasKnownState({ status }: Readonly<Unit>): boolean {
  return (findCondition(status?.conditions, 'Active')?.status ?? 'Unknown') !== 'Unknown'
}

function isUnconfirmed({ status }: Readonly<Unit>, machine: string): boolean {
  return status?.machineName === machine && status.fencingToken === undefined
}

function isHeldExclusively({ spec, status }: Readonly<Unit>, machine: string): boolean {
  return status?.machineName === machine && (spec.failover === 'exclusive' || status.fencingToken !== undefined)
}

/** Reported once, when the machine is marked. Instances of Global units are skipped, because they never move. */
function keep(unit: Readonly<Unit>, marked: ReadonlySet<string>): Action[] {
  const machine = machinesOfUnit(unit).find((name) => marked.has(name))
  if (machine === undefined || isBoundByOwner(unit)) return []
  const why = whyKept(unit, machine)
  if (why === undefined) return []
  const { failover } = unit.spec
  return [{ do: 'keep', unit, machine, reason: `machine ${machine} is lost; failover is ${failover}: ${why}` }]
}

function whyKept(unit: Readonly<Unit>, machine: string): string | undefined {
  if (unit.spec.failover === 'none') return 'never moved'
  const isKept = unit.spec.failover === 'exclusive' && isUnconfirmed(unit, machine)
  return isKept ? 'not moved, because the machine never said that it stops the unit by itself' : undefined
}

/**
 * The scheduler adds the finalizer when it binds. A manual binding lacks it, and the agent does not claim without it.
 */
export function planFinalizer(unit: Readonly<Unit>): Action | undefined {
  const { metadata, spec, status } = unit
  const machine = spec.machineName ?? ''
  const isTerminating = metadata.deletionTimestamp !== undefined
  if (!hasStoppedFinalizer(unit)) {
    if (isTerminating || machinesOfUnit(unit).length === 0 || finalizersForBinding(unit) === undefined) return undefined
    return { do: 'guard', unit, machine, reason: 'it must not be deleted while it is held' }
  }
  if (isTerminating)
    return status?.machineName ? undefined : { do: 'unguard', unit, machine, reason: 'no machine holds it' }
  const isFree = spec.failover !== 'exclusive' && status?.fencingToken === undefined
  return isFree ? { do: 'unguard', unit, machine, reason: 'it is no longer exclusive' } : undefined
}

function sortKey(action: Action): string {
  const isAboutMachine = action.do === 'mark' || action.do === 'report'
  return isAboutMachine ? action.machine.metadata.name : `${action.machine}\0${action.unit.metadata.name}`
}

/**
 * Detects machines that share a machine ID, as cloned disks do: a unit pinned to the ID fits all of them, and fleetctl
 * shows only one. fleet rejected the second machine; here each gets a condition and keeps running its units.
 */
export const UNIQUE = 'UniqueMachineID'
const MAX_NAMED = 5

/** Sets the condition that reports whether the machine ID is unique. */
interface UniquenessUpdate {
  readonly do: 'report'
  readonly machine: Readonly<Machine>
  readonly status: 'True' | 'False'
  readonly reason: string
}

/** Returns only changes. A machine that never had a duplicate gets no condition. */
export function findDuplicateIds(machines: readonly Readonly<Machine>[]): UniquenessUpdate[] {
  const byId = grouped(machines)
  return machines.flatMap((machine): UniquenessUpdate[] => {
    const others = (byId.get(machine.status?.machineID ?? '') ?? []).filter((other) => other !== machine)
    const uniqueCondition = findCondition(machine.status?.conditions, UNIQUE)
    if (others.length === 0)
      return uniqueCondition?.status === 'False'
        ? [{ do: 'report', machine, status: 'True', reason: 'no other has it' }]
        : []
    const reason = clash(others)
    return uniqueCondition?.status === 'False' && uniqueCondition.message === reason
      ? []
      : [{ do: 'report', machine, status: 'False', reason }]
  })
}

function grouped(machines: readonly Readonly<Machine>[]): ReadonlyMap<string, readonly Readonly<Machine>[]> {
  const byId = new Map<string, Readonly<Machine>[]>()
  for (const machine of machines) {
    const id = machine.status?.machineID
    if (!id) continue
    const group = byId.get(id) ?? []
    group.push(machine)
    byId.set(id, group)
  }
  return byId
}

function clash(others: readonly Readonly<Machine>[]): string {
  const names = others.map(({ metadata }) => metadata.name).toSorted()
  const which = abbreviateList(names, MAX_NAMED)
  return `${which}: the same machine ID; on the clone empty /etc/machine-id, run systemd-machine-id-setup and reboot`
}
