/** Decides which copy of a Unit's state is current. Pure. */

import { heldBy } from '../../crds/machine/volume-directories.ts'
import { hasInstalledState, replacedStateSuffix } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import { hasDurableState, staysWithState } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, findCurrent, generationOf, isDisowned } from '../../lib/domain/data-copies/copies.ts'
import { findLastDelivery } from '../../lib/domain/data-copies/deliveries.ts'
import { findLastMachine, hasOlderAgent, withInferredCopy } from './inferred.ts'
import { findMachine, type Observed, reportsCopies, type Transfer } from './observed.ts'
import { buildCurrentStatus, nextGeneration, patchSpec, promote, record, type Step } from './steps.ts'

type StatefulUnit = Readonly<Unit>

/** The first `progress.version` whose agents record what they install. */
const RECORDED_TRANSFER_VERSION = 4

export function chooseCurrent(unit: StatefulUnit, observed: Observed): Step | undefined {
  const delivered = observed.transfers.find(hasInstalledState)
  if (delivered) return promoteDelivered(delivered, observed)
  if (isSwitching(observed) || !hasDurableState(unit)) return undefined
  return (
    promoteUnrecorded(observed) ??
    replaceInferred(observed) ??
    promoteSuccessor(unit, observed) ??
    promoteUsed(unit, observed) ??
    promoteUnused(unit, observed)
  )
}

/** Whether a transfer may be renaming directories, so that the reports show only a part of its result. */
export function isSwitching({ transfers }: Observed): boolean {
  return transfers.some(({ status }) => status?.phase === 'Finishing' || status?.phase === 'Switching')
}

function isInPlace({ status }: Copy): boolean {
  return status?.report?.state === 'Present' && status.report.suffix === undefined
}

function promoteDelivered(transfer: Transfer, observed: Observed): Step | undefined {
  const { uid = '' } = transfer.metadata
  const { machineName = '' } = transfer.status ?? {}
  if (findCurrent(observed.copies)?.status?.origin?.transferUID === uid) return undefined
  const installed = observed.copies.find(
    ({ spec, status }) => spec.machineName === machineName && status?.report?.installedBy === uid,
  )
  if (installed) return promote(installed, transfer, observed)
  if (reportsCopies(machineName, observed)) return undefined
  return withInferredCopy(machineName, uid, observed, (copy) => promote(copy, transfer, observed))
}

/** While a fleet is rolled back to an older release, its transfers leave the records unchanged. */
function promoteUnrecorded(observed: Observed): Step | undefined {
  const origin = findCurrent(observed.copies)?.status?.origin
  const last = findLastDelivery(observed.transfers)
  if (origin === undefined || last === undefined || last.metadata.uid === origin.transferUID) return undefined
  const { machineName = '', progress } = last.status ?? {}
  const isOfOlderRelease = (progress?.version ?? 0) < RECORDED_TRANSFER_VERSION
  const isLater = Date.parse(last.metadata.creationTimestamp ?? '') > Date.parse(origin.time)
  if (!isOfOlderRelease || !isLater) return undefined
  return withInferredCopy(machineName, last.metadata.uid ?? '', observed, (copy) => promote(copy, last, observed))
}

/** An upgraded agent reports the directories that the controller has recorded for it. */
function replaceInferred(observed: Observed): Step | undefined {
  const current = findCurrent(observed.copies)
  if (!current?.spec.inferred || !reportsCopies(current.spec.machineName, observed)) return undefined
  const local = observed.copies.filter(({ spec }) => spec.machineName === current.spec.machineName)
  const isNewLoss = ({ status }: Copy): boolean => status?.role === undefined && status?.report?.state === 'Missing'
  const reported = local.find(isInPlace) ?? local.find(isNewLoss)
  const { origin, lineage } = current.status ?? {}
  return reported && record(reported, { ...buildCurrentStatus(reported, 'Creation', observed), origin, lineage })
}

/**
 * Finds the copy that became current after the backup from which the server was restored. The machine of the recorded
 * copy must agree, so that no machine can attract a Unit on its own.
 */
function promoteSuccessor(unit: StatefulUnit, observed: Observed): Step | undefined {
  const current = findCurrent(observed.copies)
  const recordedGeneration = Math.max(0, ...observed.copies.map(generationOf))
  const storedGeneration = ({ status }: Copy): number => status?.report?.generation ?? 0
  const [successor] = observed.copies
    .filter((copy) => isInPlace(copy) && !copy.status?.report?.isSuperseded)
    .filter((copy) => storedGeneration(copy) > recordedGeneration || hasDisplaced(copy, current))
    .sort((a, b) => storedGeneration(b) - storedGeneration(a))
  if (successor === undefined) return undefined
  const isStillValid = current && !isDisowned(current) && current.status?.report?.state !== 'Missing'
  if (isStillValid && current !== successor) return undefined

  // The scheduler moves only a Unit that stays with its state. Another one would start empty where it is bound.
  const { machineName } = successor.spec
  const isMisplaced = Boolean(unit.spec.machineName) && unit.spec.machineName !== machineName
  const canRebind = !staysWithState(unit) && !isBoundByOwner(unit) && successor.status?.state === 'Present'
  if (current && isMisplaced && canRebind) return patchSpec(Unit, unit, { machineName })
  return promote(successor, 'Recovery', observed)
}

/** Whether one transfer has installed `copy` and set `other` aside. */
function hasDisplaced(copy: Copy, other: Copy | undefined): boolean {
  const uid = copy.status?.report?.installedBy
  return uid !== undefined && other?.status?.report?.suffix === replacedStateSuffix({ metadata: { uid } })
}

function findHolder(unit: StatefulUnit): string | undefined {
  const holder = unit.status?.machineName
  const isWanted = unit.spec.desiredState !== 'inactive' && !heldBy(unit)
  return holder && isWanted && holder === unit.spec.machineName ? holder : undefined
}

/** The directories on which the Unit runs are current, on its first start and after a failover. */
function promoteUsed(unit: StatefulUnit, observed: Observed): Step | undefined {
  const holder = findHolder(unit)
  if (holder === undefined || findMachine(holder, observed) === undefined) return undefined
  const current = findCurrent(observed.copies)
  if (current === undefined && findOrphan(observed)) return undefined
  if (current && current.spec.machineName !== holder && staysWithState(unit)) return undefined
  const promoteCopy = (copy: Copy): Step | undefined =>
    promote(copy, current ? 'Failover' : findFirstOrigin(copy, observed), observed)

  const local = observed.copies.filter(({ spec }) => spec.machineName === holder)
  if (reportsCopies(holder, observed)) {
    const used = local.filter((copy) => isInPlace(copy) && copy.status?.report?.inUse)
    return used[0] && !used.some((copy) => copy === current) ? promoteCopy(used[0]) : undefined
  }
  if (current?.spec.machineName === holder) return undefined
  const earlier = local.find(({ status }) => status?.reason === 'LeftBehind' && !status.report?.suffix)
  if (earlier) return promoteCopy(earlier)
  return withInferredCopy(holder, String(nextGeneration(observed)), observed, promoteCopy)
}

/** The copy that was current when an earlier Unit of this name was deleted. */
function findOrphan({ copies }: Observed): Copy | undefined {
  return copies.find(({ spec, status }) => status?.role === 'Kept' && status.reason === 'OwnerDeleted' && !spec.discard)
}

/** A Unit that has no current copy takes over that of its predecessor, or directories that an agent has found. */
function promoteUnused(unit: StatefulUnit, observed: Observed): Step | undefined {
  if (findCurrent(observed.copies)) return undefined
  const orphan = findOrphan(observed)
  if (orphan) {
    const status = buildCurrentStatus(orphan, 'Creation', observed)
    const { origin = status.origin, lineage = status.lineage } = orphan.status ?? {}
    return record(orphan, { ...status, origin, lineage })
  }
  // The machine that holds the Unit is about to report its own directories.
  if (findHolder(unit)) return undefined
  const promoteCopy = (copy: Copy): Step | undefined => promote(copy, findFirstOrigin(copy, observed), observed)
  const lastMachine = findLastMachine(unit)
  if (lastMachine && hasOlderAgent(lastMachine, observed))
    return withInferredCopy(lastMachine, String(nextGeneration(observed)), observed, promoteCopy)
  const candidates = observed.copies.filter((copy) => isInPlace(copy) && copy.status?.role === undefined)
  const found = candidates.find(({ spec }) => spec.machineName === lastMachine) ?? candidates[0]
  return found && promoteCopy(found)
}

/** State from before the records may have been delivered by a transfer whose source is still kept. */
function findFirstOrigin({ spec }: Copy, observed: Observed): Transfer | 'Creation' {
  const last = findLastDelivery(observed.transfers)
  const isFirstRecord = observed.copies.every((copy) => generationOf(copy) === 0)
  return isFirstRecord && last?.status?.machineName === spec.machineName ? last : 'Creation'
}
