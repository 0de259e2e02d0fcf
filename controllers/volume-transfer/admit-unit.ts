/** Checks whether a Unit's transfer can succeed, and decides which units it holds and where their state goes. Pure. */

import { DATA_COPY_REPORTS, hasAgentFeature } from '../../crds/machine/agent-features.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import {
  isFinished,
  replacedStateMachine,
  type TransferStatus,
  transferOperation,
} from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isParent } from '../../crds/unit/unit-set.ts'
import { isWithin, STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import {
  type Copy,
  isAvailable,
  isDiskAbsent,
  isDisowned,
  isKept,
  isLost,
} from '../../lib/domain/data-copies/copies.ts'
import { homeOfUnit } from '../../lib/domain/data-copies/movable.ts'
import { findRevertObstacle } from '../../lib/domain/data-copies/revert.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import type { Refusal } from './choose-machine.ts'
import { describeRival, findRefusal } from './failures.ts'
import {
  describeUnusable,
  findReverted,
  hasMachine,
  hasReadyMachine,
  hasWritableMachine,
  type Observed,
  type Transfer,
} from './observed.ts'
import { placeUnits } from './place-units.ts'
import { fail, report, type Step } from './steps.ts'
import {
  findAffectedUnits,
  findCurrentCopy,
  findSharedState,
  findSharingUnits,
  findTiedUnits,
  isStateful,
  listCopiesOf,
  listDirectories,
  type Units,
} from './unit-groups.ts'

type Admission = TransferStatus | Refusal

interface Request {
  readonly transfer: Transfer
  readonly unit: Readonly<Unit>
  readonly home: string | undefined
}

export function admitUnit(transfer: Transfer, observed: Observed): Step {
  const { unitName, backupName } = transfer.spec
  const unit = observed.getUnit(unitName)
  if (unit === undefined) return fail(transfer, `unit/${unitName} does not exist; apply it, then try again`)
  const refusal =
    findRefusal(transfer, observed) ?? findUnitRefusal(unit) ?? findDataRefusal(transfer, [unit], observed)
  if (refusal) return fail(transfer, refusal)

  const admission = admitOperation({ transfer, unit, home: homeOfUnit(unit) }, observed)
  if ('refusal' in admission) return fail(transfer, admission.refusal)
  const rival = findRival(admission.units ?? [], observed)
  if (rival) return fail(transfer, describeRival(rival))
  const { totalBytes, snapshotTime } = observed.getBackup(backupName)?.status ?? {}
  return report(transfer, { phase: 'Copying', totalBytes, backupTime: snapshotTime, ...admission })
}

function findUnitRefusal(unit: Readonly<Unit>): string | undefined {
  const { name } = unit.metadata
  if (isParent(unit)) return `each instance of unit/${name} has its own state; "flotilla volume list" shows them`
  return isStateful(unit) ? undefined : `unit/${name} has no StateDirectory=`
}

/** Why the state that the transfer is to deliver is unavailable. Checked until the transfer switches. */
export function findDataRefusal(transfer: Transfer, units: Units, observed: Observed): string | undefined {
  if (transferOperation(transfer) === 'Move') return firstResult(units, (unit) => findSourceRefusal(unit, observed))
  const { copyName, unitName } = transfer.spec
  const copy = findKeptCopy(transfer, observed)
  if (copy === undefined)
    return copyName && `unit/${unitName} has no copy ${copyName}; run: flotilla volume list unit/${unitName}`
  const obstacle = findRevertObstacle(copy)
  return obstacle && `the copy ${copy.metadata.name} ${obstacle}`
}

function findSourceRefusal(unit: Readonly<Unit>, observed: Observed): string | undefined {
  const current = findCurrentCopy(unit, observed)
  const isMissing = current?.status?.state === 'Missing' || current?.status?.report?.state === 'Missing'
  if (!current || !(isMissing || isDisowned(current))) return undefined
  return `the state of unit/${unit.metadata.name} is missing on ${current.spec.machineName}; ${suggestRestore(unit)}`
}

function suggestRestore({ metadata }: Readonly<Unit>): string {
  return `to use a backup instead, run: flotilla volume restore unit/${metadata.name}`
}

function findKeptCopy({ spec }: Transfer, observed: Observed): Copy | undefined {
  const unit = observed.getUnit(spec.unitName)
  return unit && listCopiesOf(unit, observed).find(({ metadata }) => metadata.name === spec.copyName)
}

function findRival(unitNames: readonly string[], { transfers }: Observed): Transfer | undefined {
  return transfers
    .filter((other) => other.status?.phase && !isFinished(other))
    .find(({ spec, status }) => unitNames.some((name) => name === spec.unitName || status?.units?.includes(name)))
}

function admitOperation(request: Request, observed: Observed): Admission {
  const operation = transferOperation(request.transfer)
  if (operation === 'Move') return admitMove(request, observed)
  return operation === 'Revert' ? admitRevert(request, observed) : admitNewData(request, observed)
}

/** Units that MachineOf ties together go with all their state. */
function admitMove(request: Request, observed: Observed): Admission {
  const { transfer, unit, home } = request
  const key = `unit/${unit.metadata.name}`
  if (home === undefined) return { refusal: `${key} has no state on any machine yet` }
  if (!hasReadyMachine(home, observed)) {
    const condition = hasMachine(home, observed) ? describeUnusable(home, observed) : 'has been removed'
    return { refusal: `the state of ${key} is on ${home}, which ${condition}; ${suggestRestore(unit)}` }
  }
  if (transfer.spec.machineName === home) return { phase: 'Succeeded', message: `the unit is already on ${home}` }
  const units = findTiedUnits(unit, observed).filter((other) => homeOfUnit(other) === home || !isStateful(other))
  const placement =
    findSharedState(units, home, observed) ??
    placeUnits(unit, units, { requested: transfer.spec.machineName }, observed)
  return 'refusal' in placement ? placement : { ...describeUnits(units), ...placement, sourceMachine: home }
}

/** A restore or reset stays on the unit's machine, unless that machine is lost or the user names another. */
function admitNewData(request: Request, observed: Observed): Admission {
  const { transfer, unit, home } = request
  const { machineName = home } = transfer.spec
  if (machineName === home && hasWritableMachine(home, observed)) return admitInPlace(request, observed)

  const units = findAffectedUnits(unit, observed)
  const own = stateDirectories(unit)
  const hasOtherState = (other: Readonly<Unit>): boolean =>
    stateDirectories(other).some((name) => !own.some((parent) => isWithin(name, parent)))
  const partial = units.find(hasOtherState)
  if (partial)
    return { refusal: `unit/${partial.metadata.name} shares this state and has more; name that unit instead` }
  const placement = placeUnits(unit, units, { requested: transfer.spec.machineName }, observed)
  if ('refusal' in placement) return placement
  const stranded = findTiedUnits(unit, observed).find(
    (other) =>
      !units.includes(other) && homeOfUnit(other) !== placement.machineName && hasAvailableState(other, observed),
  )
  if (stranded) {
    const advice = 'name no machine, and move the units afterward'
    return { refusal: `the state of unit/${stranded.metadata.name} would stay on ${homeOfUnit(stranded)}; ${advice}` }
  }
  return checkAgent(placement.machineName, observed) ?? describeRelocation(units, placement.machineName, home, observed)
}

function hasAvailableState(unit: Readonly<Unit>, observed: Observed): boolean {
  const current = findCurrentCopy(unit, observed)
  return current !== undefined && isAvailable(current)
}

/** A static Unit cannot be held, and an older agent expects no hold. Its agent then stops only the named unit. */
function admitInPlace({ transfer, unit, home = '' }: Request, observed: Observed): Admission {
  const status = { machineName: home, stateDirectories: stateDirectories(unit) }
  const units = findAffectedUnits(unit, observed)
  const tooOld = checkAgent(home, observed)
  if (!tooOld && !units.some(isMirror)) return { ...describeUnits(units), ...status }
  const needsCurrentAgent = transfer.spec.empty || transfer.spec.copyName || unit.status?.machineName !== home
  if (tooOld && needsCurrentAgent) return tooOld
  const other = findSharingUnits(unit, observed).find((one) => one !== unit && one.status?.machineName)
  return other ? { refusal: `unit/${other.metadata.name} also uses this state; unload it, then try again` } : status
}

function admitRevert(request: Request, observed: Observed): Admission {
  const { transfer, unit, home } = request
  const copy = findKeptCopy(transfer, observed)
  const reverted = findReverted(transfer, observed)
  const keptOn = copy?.spec.machineName ?? (reverted && replacedStateMachine(reverted)) ?? ''
  const keptSuffix = copy?.status?.report?.suffix
  if (keptOn === home) return { ...admitInPlace(request, observed), keptSuffix }

  const isKeptThere = (other: Readonly<Unit>): boolean =>
    copy ? hasCopyBeside(other, copy, observed) : hasDirectoriesIn(other, reverted)
  const tied = findTiedUnits(unit, observed)
  const units = tied.filter((other) => !isStateful(other) || isKeptThere(other))
  const lacking = tied.find((other) => !units.includes(other) && !isExpendable(other, observed))
  const lack = lacking && `${keptOn} keeps no copy of ${STATE_ROOT}/${stateDirectories(lacking)[0]}`
  const placement = lack
    ? { refusal: `${lack}; move the unit there, then revert` }
    : placeUnits(unit, units, { requested: keptOn, isInPlace: copy !== undefined && !keptSuffix }, observed)
  if ('refusal' in placement) return (copy && !keptSuffix && admitCopyingBack(request, copy, observed)) || placement
  const status = describeRelocation(units, keptOn, home, observed)
  const needsCurrentAgent = copy !== undefined || status.sourceMachine === undefined
  return (needsCurrentAgent && checkAgent(keptOn, observed)) || { ...status, keptSuffix }
}

/** Whether the unit's state was left behind or set aside together with `copy`. */
function hasCopyBeside(unit: Readonly<Unit>, { spec, status }: Copy, observed: Observed): boolean {
  return listCopiesOf(unit, observed)
    .filter((other) => isKept(other) && isAvailable(other) && other.spec.machineName === spec.machineName)
    .some((other) => other.status?.report?.suffix === status?.report?.suffix)
}

function hasDirectoriesIn(unit: Readonly<Unit>, transfer: Transfer | undefined): boolean {
  const kept = transfer?.status?.stateDirectories ?? []
  return stateDirectories(unit).every((name) => kept.some((parent) => isWithin(name, parent)))
}

/** Whether the unit leaves no state behind when it follows the others. */
function isExpendable(unit: Readonly<Unit>, observed: Observed): boolean {
  const current = findCurrentCopy(unit, observed)
  return unit.spec.disposableState === true || (current !== undefined && isLost(current) && !isDiskAbsent(current))
}

/** If the unit cannot return to the state that it has left, as on a drained machine, the state is copied to the unit. */
function admitCopyingBack({ unit, home }: Request, copy: Copy, observed: Observed): Admission | undefined {
  if (home === undefined || !hasWritableMachine(home, observed)) return undefined
  const sourceMachine = copy.spec.machineName
  const units = findAffectedUnits(unit, observed)
  // Another unit that shares the directories would lose its own data.
  if (units.some((other) => isStateful(other) && !hasCopyBeside(other, copy, observed))) return undefined
  const refusal =
    findSharedState(units, sourceMachine, observed) ?? checkAgent(home, observed) ?? checkAgent(sourceMachine, observed)
  const status = { machineName: home, sourceMachine, stateDirectories: stateDirectories(unit), copiesKeptState: true }
  return refusal ?? { ...describeUnits(units), ...status }
}

function checkAgent(machineName: string, { machines }: Observed): Refusal | undefined {
  const machine = machines.find(({ metadata }) => metadata.name === machineName)
  if (machine && hasAgentFeature(machine, DATA_COPY_REPORTS)) return undefined
  return { refusal: `the agent on ${machineName} is too old for this; upgrade Flotilla there, then try again` }
}

function describeUnits(units: Units): TransferStatus {
  return { units: units.map(({ metadata }) => metadata.name), stateDirectories: listDirectories(units) }
}

/** The machine that the units leave sets its state aside, unless it is lost or another unit uses that state. */
function describeRelocation(
  units: Units,
  machineName: string,
  home: string | undefined,
  observed: Observed,
): TransferStatus {
  const setsAside = home !== undefined && hasWritableMachine(home, observed) && !findSharedState(units, home, observed)
  return { ...describeUnits(units), machineName, sourceMachine: setsAside ? home : undefined }
}
