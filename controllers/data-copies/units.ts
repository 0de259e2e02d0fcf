/** Gives each copy of a Unit's state its role, and shows the current one in the Unit's status. Pure. */

import type { CopyStatus } from '../../crds/machine/data-copy.ts'
import { replacedStateSuffix, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { hasDurableState, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import {
  type Copy,
  findCurrent,
  generationOf,
  isAvailable,
  isDiskAbsent,
  isKept,
  isLost,
} from '../../lib/domain/data-copies/copies.ts'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { chooseCurrent, isSwitching } from './current-state.ts'
import { findUnrecordedMachine, isInferenceOutdated, withInferredCopy } from './inferred.ts'
import { isBeingTransferred, type Observed, type Transfer } from './observed.ts'
import { patchStatus, record, type Step } from './steps.ts'

/** With these operations, the user chooses the data on which the Unit continues. */
const CHOSEN_ORIGINS: readonly string[] = ['Restore', 'Revert', 'Reset']

export function planUnit(observed: Observed): Step | undefined {
  const { copies, transfers } = observed
  const unit = findStatefulUnit(observed)
  return (
    firstResult(copies, (copy) => forgetGone(copy, observed)) ??
    firstResult(copies, (copy) => demote(copy, observed)) ??
    (unit && chooseCurrent(unit, observed)) ??
    (unit && firstResult(transfers, (transfer) => inferReplaced(transfer, observed))) ??
    firstResult(
      copies,
      (copy) => classify(copy, observed) ?? catchUp(copy, observed) ?? resolveLeftBehind(copy, observed),
    ) ??
    publishLocation(observed)
  )
}

/** A Unit that no longer has state directories counts as deleted. */
function findStatefulUnit({ unit }: Observed): Readonly<Unit> | undefined {
  return unit && stateDirectories(unit).length > 0 ? unit : undefined
}

/** If a removed machine joins again with its disk, its agent recreates the records. */
function forgetGone(copy: Copy, observed: Observed): Step | undefined {
  const { role, reason, state, report } = copy.status ?? {}
  const showsLoss = reason === 'LeftBehind' && observed.unit !== undefined
  const isUnneeded = role === 'Discarded' || (role === 'Kept' && !showsLoss)
  const isGone = state === 'MachineRemoved' ? isUnneeded : role === 'Discarded' && report?.state === 'Removed'
  return isGone || isInferenceOutdated(copy, observed) ? { do: 'forget', copy } : undefined
}

function demote(copy: Copy, observed: Observed): Step | undefined {
  if (copy.status?.role !== 'Current') return undefined
  const current = findCurrent(observed.copies)
  if (current && current !== copy) return record(copy, describeSuccession(copy, current))

  const unit = findStatefulUnit(observed)
  const lastUsedTime = observed.now.toISOString()
  if (unit === undefined) return record(copy, { role: 'Kept', reason: 'OwnerDeleted', lastUsedTime })
  if (hasDurableState(unit) || isBeingTransferred(observed)) return undefined
  const isStillUsed = unit.spec.machineName === copy.spec.machineName && isAvailable(copy)
  return isStillUsed ? undefined : record(copy, { role: 'Kept', reason: 'Replaced', lastUsedTime })
}

function describeSuccession(previous: Copy, current: Copy): CopyStatus {
  const { operation, time = '', transferName } = current.status?.origin ?? {}
  const kept = { role: 'Kept', lastUsedTime: time, replacedBy: transferName } as const
  if (operation === 'Move') return { ...kept, reason: 'Moved', keepUntil: findExpiry(time) }
  const wasReplaced = transferName !== undefined || (operation === 'Recovery' && !previous.status?.report?.isLeftBehind)
  return { ...kept, reason: wasReplaced ? 'Replaced' : 'LeftBehind' }
}

function findExpiry(moveTime: string): string {
  return new Date(Date.parse(moveTime) + UNDO_PERIOD_MS).toISOString()
}

function inferReplaced(transfer: Transfer, observed: Observed): Step | undefined {
  const machineName = findUnrecordedMachine(transfer, observed)
  if (machineName === undefined) return undefined
  const keep = (copy: Copy): Step | undefined => record(copy, describeSetAside(copy, transfer))
  return withInferredCopy(machineName, replacedStateSuffix(transfer), observed, keep)
}

/** Gives a role to a reported copy that has not become current. */
function classify(copy: Copy, observed: Observed): Step | undefined {
  const { role, report } = copy.status ?? {}
  if (role !== undefined || isSwitching(observed)) return undefined
  if (copy.spec.inferred) return { do: 'forget', copy }
  if (report?.state === undefined) return undefined
  if (report.suffix) {
    const transfer = observed.transfers.find((one) => replacedStateSuffix(one) === report.suffix)
    return record(copy, describeSetAside(copy, transfer))
  }
  const hasFailed = ({ metadata, status }: Transfer): boolean =>
    metadata.uid === report.installedBy && status?.phase === 'Failed'
  const wasNeverUsed = report.generation === undefined && observed.transfers.some(hasFailed)
  if (wasNeverUsed) return record(copy, { role: 'Kept', reason: 'Replaced' })
  const isOrphan = findStatefulUnit(observed) === undefined && !report.isSuperseded
  return record(copy, { role: 'Kept', reason: isOrphan ? 'OwnerDeleted' : 'LeftBehind' })
}

/** After a restore of the server, only the machine knows that a kept copy has been current again, and how that ended. */
function catchUp(copy: Copy, { copies }: Observed): Step | undefined {
  const { generation = 0, isSuperseded, isLeftBehind } = copy.status?.report ?? {}
  const current = findCurrent(copies)
  const isPast = current !== undefined && generation < generationOf(current)
  if (!isKept(copy) || !isPast || generation <= generationOf(copy)) return undefined
  const reason = isSuperseded && !isLeftBehind ? 'Replaced' : 'LeftBehind'
  return record(copy, { generation, reason, keepUntil: undefined, replacedBy: undefined, lastUsedTime: undefined })
}

/** For directories that a transfer has set aside before they had a record. */
function describeSetAside({ spec }: Copy, transfer: Transfer | undefined): CopyStatus {
  const lastUsedTime = transfer?.status?.phaseTime
  if (transfer === undefined || lastUsedTime === undefined) return { role: 'Kept', reason: 'Replaced' }
  const kept = { role: 'Kept', lastUsedTime, replacedBy: transfer.metadata.name } as const
  if (transferOperation(transfer) !== 'Move') return { ...kept, reason: 'Replaced' }
  // The directories that a move finds on its target are from an earlier run.
  if (spec.machineName !== transfer.status?.sourceMachine) return { role: 'Kept', reason: 'LeftBehind' }
  return { ...kept, reason: 'Moved', keepUntil: findExpiry(lastUsedTime) }
}

/** State that was left behind stops being a problem once it is copied back, declared disposable, or lost and replaced. */
function resolveLeftBehind(copy: Copy, observed: Observed): Step | undefined {
  if (!isKept(copy) || copy.status?.reason !== 'LeftBehind') return undefined
  if (observed.unit?.spec.disposableState) return record(copy, { reason: 'Replaced' })
  const current = findCurrent(observed.copies)
  const { origin, lineage } = current?.status ?? {}
  if (current === undefined || origin === undefined || lineage === undefined) return undefined

  const transfer = observed.transfers.find(({ metadata }) => metadata.uid === origin.transferUID)
  const wasCopiedBack =
    transfer?.status?.sourceMachine === copy.spec.machineName &&
    copy.status.report?.suffix === replacedStateSuffix(transfer)
  if (wasCopiedBack) {
    const keepUntil = findExpiry(origin.time)
    return record(copy, { reason: 'Moved', replacedBy: origin.transferName, keepUntil, lineage })
  }
  const wasReplaced = CHOSEN_ORIGINS.includes(lineage.operation) && generationOf(current) > generationOf(copy)
  return isLost(copy) && !isDiskAbsent(copy) && wasReplaced ? record(copy, { reason: 'Replaced' }) : undefined
}

function publishLocation({ unit, copies }: Observed): Step | undefined {
  if (unit === undefined) return undefined
  const current = findCurrent(copies)
  const state = {
    machineName: current?.spec.machineName,
    copyName: current?.spec.inferred ? undefined : current?.metadata.name,
    generation: current?.status?.generation,
    transferUID: current?.status?.origin?.transferUID,
  }
  return patchStatus(Unit, unit, { state: current || hasDurableState(unit) ? state : undefined })
}
