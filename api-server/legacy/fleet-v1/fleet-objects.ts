/**
 * Converts Units and Machines to fleet's objects. As in fleet, empty fields are omitted and keys are sorted. Pure, and
 * cached per object version.
 */
import type { Machine, Unit } from '../../../crds/index.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { isBoundByOwner, isGlobal, isParent } from '../../../crds/unit/unit-set.ts'
import { contentHash } from '../../../lib/domain/workloads/unit-hash.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import { optionsOf, textOf, type UnitOption } from './unit-options.ts'

interface FleetUnit {
  /** A Global unit has neither this field nor a machine. Its unit states provide that information. */
  readonly currentState?: string
  readonly desiredState?: string
  readonly machineID?: string
  readonly name: string
  readonly options?: readonly Partial<UnitOption>[]
}

export interface FleetUnitState {
  readonly hash?: string
  readonly machineID?: string
  readonly name: string
  readonly systemdActiveState?: string
  readonly systemdLoadState?: string
  readonly systemdSubState?: string
}

interface FleetMachine {
  readonly id: string
  readonly metadata?: Readonly<Record<string, string>>
  readonly primaryIP?: string
}

export interface MachineView {
  readonly name: string
  /** Undefined until the agent's first status report, before which fleet would not list the machine. */
  readonly fleetMachine: FleetMachine | undefined
  /** True if the heartbeat has expired. fleet would drop the machine and its unit states. */
  readonly isLost: boolean
}

export interface UnitView {
  /** The unit's name in fleet. */
  readonly name: string
  /** The unit file in fleet's canonical form. */
  readonly text: string
  readonly options: readonly UnitOption[]
  /** True for an instance of a Global unit, which fleet shows only as a state of that unit. */
  readonly isGlobalInstance: boolean
  readonly isGlobal: boolean
  readonly isDeleting: boolean
  readonly unit: Unit
  /** The hash of the unit file on the machine, as fleet computes it. */
  readonly hash: string
}

const seenUnits = new WeakMap<Entry, UnitView>()
const seenMachines = new WeakMap<Entry, MachineView>()

export function toUnitView(entry: Entry): UnitView {
  return memoize(seenUnits, entry, readUnit)
}

export function toMachineView(entry: Entry): MachineView {
  return memoize(seenMachines, entry, readMachine)
}

function memoize<T>(known: WeakMap<Entry, T>, entry: Entry, read: (entry: Entry) => T): T {
  const found = known.get(entry) ?? read(entry)
  known.set(entry, found)
  return found
}

function readUnit(entry: Entry): UnitView {
  const unit = objectOf(entry) as unknown as Unit
  const { metadata, spec, status } = unit
  const options = optionsOf(spec.content)
  const text = textOf(options)
  const isGlobalInstance = isBoundByOwner(unit) && !isMirror(unit)
  const isCurrent = status?.hash === undefined || status.hash === contentHash(spec.content)
  return {
    name: isGlobalInstance ? (spec.unitName ?? entry.name) : entry.name,
    text,
    options,
    isGlobalInstance,
    isGlobal: isGlobalInstance || (isParent(unit) && isGlobal(spec)),
    isDeleting: Boolean(metadata.deletionTimestamp),
    unit,
    hash: isCurrent ? contentHash(text) : (status?.hash ?? ''),
  }
}

function readMachine(entry: Entry): MachineView {
  const { status = {} } = objectOf(entry) as unknown as Machine
  const id = status.machineID
  const primaryIP = (status.addresses ?? []).find(({ type }) => type !== 'Hostname')?.address
  // fleet metadata has no domain prefix, so prefixed labels are omitted.
  const metadata = Object.entries(entry.labels ?? {}).filter(([key]) => !key.includes('/'))
  return {
    name: entry.name,
    fleetMachine: id
      ? {
          id,
          ...(metadata.length > 0 && { metadata: Object.fromEntries(metadata.sort(([a], [b]) => (a < b ? -1 : 1))) }),
          ...(primaryIP && { primaryIP }),
        }
      : undefined,
    isLost: (status.conditions ?? []).some(({ type, status: is }) => type === 'Ready' && is === 'Unknown'),
  }
}

export type FindMachine = (name: string | undefined) => MachineView | undefined

/** As in fleet, `machineID` is the target machine. While the unit is stopping, it is the machine that still runs it. */
export function toFleetUnit({ name, options, isGlobal, unit }: UnitView, machineOf: FindMachine): FleetUnit {
  const { spec, status } = unit
  const id = machineOf(spec.machineName ?? status?.machineName)?.fleetMachine?.id
  const isSilent = machineOf(status?.machineName)?.isLost ?? false
  const currentState = isSilent ? 'inactive' : (status?.currentState ?? 'inactive')
  return {
    ...(!isGlobal && { currentState }),
    desiredState: spec.desiredState,
    ...(!isGlobal && id && { machineID: id }),
    name,
    ...(options.length > 0 && { options: options.map(shownOption) }),
  }
}

const shownOption = ({ name, section, value }: UnitOption): Partial<UnitOption> => ({
  name,
  section,
  ...(value !== '' && { value }),
})

/** Returns undefined if no machine reports a state for the unit. */
export function toFleetUnitState({ name, unit, hash }: UnitView, machineOf: FindMachine): FleetUnitState | undefined {
  const { status } = unit
  const machine = machineOf(status?.machineName)
  const id = machine?.fleetMachine?.id
  if (!status?.systemd || !machine || machine.isLost || !id) return undefined
  const { activeState, loadState, subState } = status.systemd
  return {
    ...(hash && { hash }),
    machineID: id,
    name,
    ...(activeState && { systemdActiveState: activeState }),
    ...(loadState && { systemdLoadState: loadState }),
    ...(subState && { systemdSubState: subState }),
  }
}
