/** Checks whether a Unit's transfer can succeed, and picks the machine that receives the state. Pure. */
import { STATE_ROOT, stateDirectories } from '../../crds/backup/state-directories.ts'
import { findDrainGroups } from '../../crds/machine/drain.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { isFinished, replacedStateMachine } from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isGlobal, isParent } from '../../crds/unit/unit-set.ts'
import { getPlacementRequest } from '../scheduler/rules/placement-request.ts'
import { sharesPort } from '../scheduler/rules/unit-ports.ts'
import { buildCluster, diagnoseIn } from '../scheduler/simulate.ts'
import { chooseMachine, type Refusal } from './choose-machine.ts'
import { describeRival, findRefusal } from './failures.ts'
import { findReverted, hasReadyMachine, type Observed, type Transfer } from './observed.ts'
import { fail, report, type Step } from './steps.ts'

type Units = readonly Readonly<Unit>[]

export function admitUnit(transfer: Transfer, observed: Observed): Step {
  const { unitName, backupName } = transfer.spec
  const unit = observed.getUnit(unitName)
  if (unit === undefined) return fail(transfer, `unit/${unitName} does not exist; apply it, then try again`)
  const refusal = findRefusal(transfer, observed) ?? findUnitRefusal(unit, observed)
  if (refusal) return fail(transfer, refusal)

  const home = unit.status?.machineName
  const reverted = findReverted(transfer, observed)
  const requested = reverted ? replacedStateMachine(reverted) : transfer.spec.machineName
  if (!backupName && requested !== home) return admitRelocation(transfer, unit, requested, observed)
  if (!backupName && !reverted)
    return report(transfer, { phase: 'Succeeded', message: `the unit is already on ${home}` })
  return report(transfer, {
    phase: 'Copying',
    machineName: home,
    stateDirectories: stateDirectories(unit),
    totalBytes: observed.getBackup(backupName)?.status?.totalBytes,
  })
}

function findUnitRefusal(unit: Readonly<Unit>, observed: Observed): string | undefined {
  const { name } = unit.metadata
  if (isParent(unit)) return `each instance of unit/${name} has its own state; "flotilla volume list" shows them`
  if (stateDirectories(unit).length === 0) return `unit/${name} has no StateDirectory=`
  if (unit.spec.desiredState === 'inactive')
    return `unit/${name} is inactive and has no machine; run "flotilla load ${name}", then try again`
  if (hasReadyMachine(unit.status?.machineName, observed)) return undefined
  return `unit/${name} is not on a machine that is ready; start it there, then try again`
}

/** A move, or a revert to the state on another machine. Units that MachineOf ties together go with all their state. */
function admitRelocation(
  transfer: Transfer,
  unit: Readonly<Unit>,
  requested: string | undefined,
  observed: Observed,
): Step {
  const sourceMachine = unit.status?.machineName ?? ''
  if (isMirror(unit)) return fail(transfer, `the unit is defined by a file on ${sourceMachine}, and cannot leave it`)
  if (isGlobal(unit.spec)) return fail(transfer, 'an instance of a Global unit cannot leave its machine')
  const units = findDrainGroups(sourceMachine, observed.listUnits()).find((group) => group.units.includes(unit))?.units
  if (units === undefined) return fail(transfer, `the unit is already leaving ${sourceMachine}`)
  const refusal =
    findGroupRefusal(transfer, units, observed) ?? findSharedState(units, sourceMachine, observed)?.refusal
  if (refusal) return fail(transfer, refusal)

  const unsuitable = findUnsuitableMachines(unit, units, observed)
  const check = (machine: string): Refusal | undefined =>
    unsuitable.get(machine) ?? findSharedState(units, machine, observed)
  const avoided = findMachinesWithPortConflict(units, observed)
  const placement = chooseMachine({ requested, excluded: sourceMachine, avoided, check }, observed)
  if ('refusal' in placement) return fail(transfer, placement.refusal)
  return report(transfer, {
    phase: 'Copying',
    machineName: placement.machineName,
    sourceMachine,
    units: units.map(({ metadata }) => metadata.name),
    stateDirectories: listDirectories(units),
  })
}

function findGroupRefusal(transfer: Transfer, units: Units, observed: Observed): string | undefined {
  const rival = observed.transfers
    .filter((other) => other.status?.phase && !isFinished(other))
    .find(({ spec }) => units.some(({ metadata }) => metadata.name === spec.unitName))
  if (rival) return describeRival(rival)
  const reverted = findReverted(transfer, observed)
  if (reverted === undefined) return undefined
  const added = listDirectories(units).find((name) => !reverted.status?.stateDirectories?.includes(name))
  const machine = replacedStateMachine(reverted)
  return added && `${machine} keeps no copy of ${STATE_ROOT}/${added}; move the unit there, then revert`
}

/** A nested directory moves with its parent. */
function listDirectories(units: Units): string[] {
  const names = [...new Set(units.flatMap(stateDirectories))]
  return names.filter((name) => !names.some((parent) => name.startsWith(`${parent}/`)))
}

/** A move renames the directories on both machines, which would take them from any other unit that uses them. */
function findSharedState(units: Units, machine: string, observed: Observed): Refusal | undefined {
  const moved = listDirectories(units)
  const overlaps = (name: string): boolean =>
    moved.some((other) => `${name}/`.startsWith(`${other}/`) || other.startsWith(`${name}/`))
  const arriving = observed.transfers
    .filter((other) => other.status?.machineName === machine && !isFinished(other))
    .flatMap(({ status }) => status?.units ?? [])
  for (const other of observed.listUnits()) {
    const { name } = other.metadata
    const isNeighbor = !units.includes(other) && (other.spec.machineName === machine || arriving.includes(name))
    const shared = isNeighbor ? stateDirectories(other).find(overlaps) : undefined
    if (shared === undefined) continue
    const advice = 'give each unit its own StateDirectory=, or tie them together with MachineOf='
    return { refusal: `unit/${name} also uses ${STATE_ROOT}/${shared} on ${machine}; ${advice}` }
  }
  return undefined
}

function findMachinesWithPortConflict(units: Units, observed: Observed): string[] {
  const requests = units.map(getPlacementRequest)
  return observed
    .listUnits()
    .filter((other) => requests.some((request) => sharesPort(request, getPlacementRequest(other))))
    .flatMap(({ spec }) => spec.machineName ?? [])
}

function findUnsuitableMachines(unit: Readonly<Unit>, units: Units, observed: Observed): Map<string, Refusal> {
  const cluster = buildCluster({ machines: observed.machines, units: observed.listScheduled(), now: observed.now })
  const requests = units.map(getPlacementRequest)
  for (const request of requests) cluster.remove(request)
  const unsuitable = new Map<string, Refusal>()
  for (const { machine, refusals } of diagnoseIn(cluster, getPlacementRequest(unit), requests).machines) {
    const [first] = refusals
    if (first) unsuitable.set(machine, { refusal: `${machine} is unsuitable: ${first.reason}` })
  }
  return unsuitable
}
