/**
 * Plans the phases of a Unit's transfer. Pure.
 *
 * The units are held: their agent stops, uninstalls and releases them, and no other claims them. The
 * transfer can fail until the target reports that the state is in place. Only then does the source set its state aside.
 */

import { DATA_COPY_REPORTS, hasAgentFeature } from '../../crds/machine/agent-features.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import {
  hasInstalledState,
  isAwaitingMachine,
  readsFromSource,
  replacedStateMachine,
  replacedStateSuffix,
  transferOperation,
} from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isWithin, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { homeOfUnit } from '../../lib/domain/data-copies/movable.ts'
import { describeSecondWriter, findUnfencedCopy } from '../../lib/domain/data-copies/second-writer.ts'
import { isMachineReadable } from '../../lib/domain/machines/state.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { findDataRefusal } from './admit-unit.ts'
import { awaitReplicas } from './availability.ts'
import { CANCELED, findMachineFailure } from './failures.ts'
import { hasFailedDisk, hasMachine, hasReadyMachine, type Observed, phaseAgeMs, type Transfer } from './observed.ts'
import { endHold, fail, hold, patch, report, type Step, WAIT } from './steps.ts'
import { findCurrentCopy, isStateful } from './unit-groups.ts'

const STOP_TIMEOUT_MS = 600_000
/** The time for an agent with a failed disk to stop a unit, which it may be unable to confirm. */
const FAILED_DISK_STOP_MS = 30_000
/** How long the source may take to set its state aside, and the target to claim the units. */
const HANDOVER_TIMEOUT_MS = 60_000

export function planUnit(transfer: Transfer, observed: Observed): Step {
  return transfer.status?.units ? planHeld(transfer, observed) : planUnheld(transfer, observed)
}

/** The agent stops and starts the unit itself, in Finishing, which therefore cannot be canceled. */
function planUnheld(transfer: Transfer, observed: Observed): Step {
  const { unitName } = transfer.spec
  const { phase, machineName, progress } = transfer.status ?? {}
  if (phase === 'Finishing') {
    if (progress?.error) return fail(transfer, `${machineName}: ${progress.error}`)
    if (!hasMachine(machineName, observed)) return fail(transfer, `${machineName} was removed`)
    if (isAwaitingMachine(transfer) || awaitsRecord(transfer, observed)) return WAIT
    const hasReplacedData = hasReplacedState(transfer, observed)
    const parts = [progress?.note ?? `the data is on ${machineName}`]
    const unfenced = findUnfencedCopy(transfer, observed.listCopies())
    if (unfenced) parts.push(describeSecondWriter(unfenced))
    return report(transfer, { phase: 'Succeeded', message: parts.join('; '), hasReplacedData })
  }
  const failure = transfer.metadata.deletionTimestamp ? CANCELED : findMachineFailure(transfer, observed)
  if (failure) return fail(transfer, failure)
  if (observed.getUnit(unitName)?.status?.machineName !== machineName)
    return fail(transfer, `unit/${unitName} has left ${machineName}`)
  return isAwaitingMachine(transfer) ? WAIT : report(transfer, { phase: 'Finishing' })
}

function planHeld(transfer: Transfer, observed: Observed): Step {
  const phase = transfer.status?.phase
  if (hasInstalledState(transfer)) return handOver(transfer, observed)
  if (transfer.metadata.deletionTimestamp && phase !== 'Switching') return fail(transfer, CANCELED)
  if (isOutcomeUnknown(transfer, observed)) return WAIT
  const failure = findMachineFailure(transfer, observed) ?? findUnitFailure(transfer, observed)
  if (failure) return fail(transfer, failure)
  if (isAwaitingMachine(transfer)) return WAIT
  if (phase === 'Finishing') return report(transfer, { phase: 'Switching' })

  const units = listMovingUnits(transfer, observed)
  const hasBegunStopping = units.some((unit) => heldBy(unit) === transfer.metadata.uid)
  const waiting = hasBegunStopping ? undefined : awaitReplicas([transfer], observed)
  if (waiting) return waiting
  // Followers are last, so a timer or socket stops before its service.
  const unheld = units.findLast((unit) => heldBy(unit) !== transfer.metadata.uid)
  if (unheld) return hold(Unit, unheld, transfer)
  if (phase === 'Copying') return report(transfer, { phase: 'Stopping' })
  // A move needs the final state, but other transfers wait only briefly for a machine that can no longer change it.
  const isMove = transferOperation(transfer) === 'Move'
  const isOnFailedDisk = units.some(({ status }) => hasFailedDisk(status?.machineName, observed))
  if (isOnFailedDisk && phaseAgeMs(transfer, observed) < FAILED_DISK_STOP_MS) return WAIT
  const awaited = units.filter((unit) => isMove || !hasFailedDisk(homeOfUnit(unit), observed))
  const running = awaited.find((unit) => isStillInstalled(unit, observed))
  if (running === undefined) return report(transfer, { phase: 'Finishing' })
  if (phaseAgeMs(transfer, observed) < STOP_TIMEOUT_MS) return WAIT
  return fail(transfer, `unit/${running.metadata.name} did not stop on ${homeOfUnit(running)}`)
}

/**
 * Whether the machine was lost while it replaced the units' current directories. A failure would start them on whichever
 * state is in place, or on none, so the transfer waits until the machine returns or is removed, or the user deletes it.
 */
function isOutcomeUnknown(transfer: Transfer, observed: Observed): boolean {
  const { phase, machineName } = transfer.status ?? {}
  if (phase !== 'Switching' || !isAwaitingMachine(transfer) || transfer.metadata.deletionTimestamp) return false
  const isLost = hasMachine(machineName, observed) && !hasReadyMachine(machineName, observed)
  const isInPlace = listMovingUnits(transfer, observed).some(({ status }) => status?.state?.machineName === machineName)
  return isLost && isInPlace
}

/**
 * The report that follows the stop also shows whether the directories still exist. A lost machine is not awaited: a unit
 * that still runs there can write only to the replaced state.
 */
function isStillInstalled(unit: Readonly<Unit>, observed: Observed): boolean {
  const current = findCurrentCopy(unit, observed)
  const machine = observed.machines.find(({ metadata }) => metadata.name === current?.spec.machineName)
  const isReporting = machine !== undefined && isMachineReadable(machine) && hasAgentFeature(machine, DATA_COPY_REPORTS)
  return hasReadyMachine(unit.status?.machineName, observed) || (isReporting && current?.status?.report?.inUse === true)
}

/** Whether the installed state has yet to be recorded as the current copy of a unit. */
function awaitsRecord({ metadata, spec, status }: Transfer, observed: Observed): boolean {
  const units = (status?.units ?? [spec.unitName]).flatMap((name) => observed.getUnit(name) ?? [])
  return units.filter(isStateful).some((unit) => unit.status?.state?.transferUID !== metadata.uid)
}

function listMovingUnits({ status }: Transfer, { getUnit }: Observed): Readonly<Unit>[] {
  return (status?.units ?? []).flatMap((name) => getUnit(name) ?? [])
}

function findUnitFailure(transfer: Transfer, observed: Observed): string | undefined {
  const { phase, sourceMachine, units = [], stateDirectories: copied = [] } = transfer.status ?? {}
  const isMove = transferOperation(transfer) === 'Move'
  const isCopied = (directory: string): boolean => copied.some((parent) => isWithin(directory, parent))
  for (const name of units) {
    const unit = observed.getUnit(name)
    if (unit === undefined || unit.metadata.deletionTimestamp) return `unit/${name} was deleted`
    const isHeld = heldBy(unit) === transfer.metadata.uid
    const locations = [unit.status?.state?.machineName, isHeld ? undefined : unit.spec.machineName]
    const hasLeft = locations.some((machine) => machine && machine !== sourceMachine)
    if (isMove && hasLeft && phase !== 'Switching') return `unit/${name} has left ${sourceMachine}`
    const hasLostHold = !isHeld && phase !== 'Copying'
    const hasNewDirectory = isMove && !stateDirectories(unit).every(isCopied)
    if (hasLostHold || hasNewDirectory) return `unit/${name} was changed meanwhile; try again`
  }
  return phase === 'Switching' ? undefined : findDataRefusal(transfer, listMovingUnits(transfer, observed), observed)
}

function handOver(transfer: Transfer, observed: Observed): Step {
  const { machineName, sourceMachine, progress } = transfer.status ?? {}
  const mayWait = phaseAgeMs(transfer, observed) < HANDOVER_TIMEOUT_MS
  if (mayWait && progress?.replacedState === undefined && hasReadyMachine(sourceMachine, observed)) return WAIT
  // Without the hold, the units would fail over to a machine that lacks their state.
  if (hasMachine(machineName, observed) && !hasReadyMachine(machineName, observed)) return WAIT
  if (awaitsRecord(transfer, observed)) {
    const unrecorded = `${machineName} has not reported the new state; "flotilla volume list" shows the copies`
    return phaseAgeMs(transfer, observed) < STOP_TIMEOUT_MS ? WAIT : fail(transfer, unrecorded)
  }
  const resuming = resumeUnits(transfer, machineName, observed)
  if (resuming) return resuming
  const absent = listMovingUnits(transfer, observed).find(
    ({ spec, status }) => spec.desiredState !== 'inactive' && status?.machineName !== machineName,
  )
  if (mayWait && absent) return WAIT

  const parts = [`the data is on ${machineName}`]
  if (sourceMachine) parts.push(describeSource(transfer))
  if (progress?.note) parts.push(progress.note)
  const unfenced = findUnfencedCopy(transfer, observed.listCopies())
  if (unfenced) parts.push(describeSecondWriter(unfenced))
  if (absent) parts.push(`the unit is not there yet: run "flotilla why unit/${absent.metadata.name}"`)
  const hasReplacedData = hasReplacedState(transfer, observed)
  return report(transfer, { phase: 'Succeeded', message: parts.join('; '), hasReplacedData })
}

function describeSource(transfer: Transfer): string {
  const { sourceMachine, progress } = transfer.status ?? {}
  if (progress?.replacedState !== 'Kept') return `nothing was set aside or deleted on ${sourceMachine}`
  const duration = readsFromSource(transfer) ? ' for seven days' : ''
  return `the state on ${sourceMachine} is kept${duration}, with the suffix ${replacedStateSuffix(transfer)}`
}

/** Binds all held units before it ends a hold, so that the scheduler never sees them apart. */
export function resumeUnits(transfer: Transfer, machineName: string | undefined, observed: Observed): Step | undefined {
  const held = listMovingUnits(transfer, observed).filter((unit) => heldBy(unit) === transfer.metadata.uid)
  const misplaced = held.find(({ spec }) => spec.desiredState !== 'inactive' && spec.machineName !== machineName)
  if (misplaced && hasReadyMachine(machineName, observed)) return patch(Unit, misplaced, { spec: { machineName } })
  return firstResult(held, (unit) => endHold(Unit, unit))
}

export function hasReplacedState(transfer: Transfer, observed: Observed): boolean {
  if (!hasMachine(replacedStateMachine(transfer), observed)) return false
  const state = transfer.status?.progress?.replacedState
  // An agent of release 0.3.0 keeps the state that a restore replaces, but does not report it.
  return state === undefined ? transferOperation(transfer) === 'Restore' : state === 'Kept'
}
