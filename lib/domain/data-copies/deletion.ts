/** Decides whether a copy of data may be deleted. Admission, the controller and the clients all use it. Pure. */
import {
  type Copy,
  findCurrent,
  hasLateWrites,
  isAbandoned,
  isAvailable,
  isDeleted,
  isDisowned,
  isKept,
  isRolledBack,
} from './copies.ts'

/**
 * - `Expiry`: the copy's time is up.
 * - `IfSafe`: the user has discarded the owner's kept copies, without naming one.
 * - `Transfer`: the user has set `discardReplaced` on the transfer that replaced the copy.
 * - `Force`: the user has named the copy.
 */
export type DeletionRequest = 'Expiry' | 'IfSafe' | 'Transfer' | 'Force'

export type DeletionVerdict =
  /** `reliesOn` is the copy whose existence makes the deletion safe. Its machine must confirm that first. */
  | { readonly isAllowed: true; readonly reliesOn?: Copy }
  | { readonly isAllowed: false; readonly refusal: string; readonly canForce: boolean }

/** `copies` are all copies of the same owner. */
export function mayDelete(copy: Copy, copies: readonly Copy[], request: DeletionRequest): DeletionVerdict {
  const obstacle = findObstacle(copy)
  if (obstacle) return { isAllowed: false, refusal: obstacle, canForce: false }
  const { reason, state } = copy.status ?? {}
  // Deleting a claim names its data, and the data on a removed machine is out of reach.
  const isNamed = request === 'Force' || (request === 'Expiry' && isDeleted(copy) && !isAbandoned(copy, copies))
  if (isNamed || isEmptyLeftover(copy) || (state === 'MachineRemoved' && reason !== 'LeftBehind'))
    return { isAllowed: true }

  const refuse = (refusal: string): DeletionVerdict => ({ isAllowed: false, refusal, canForce: true })
  const current = findCurrent(copies)
  if (current === undefined) return refuse('its owner has no current copy')
  const risk = describeDamage(current) ?? findUniqueData(copy, current, request)
  return risk ? refuse(risk) : { isAllowed: true, reliesOn: current }
}

/** Whether a Unit has left only empty directories, which are not worth a record. */
export function isEmptyLeftover(copy: Copy): boolean {
  const { reason, report } = copy.status ?? {}
  const wasLeft = reason === 'LeftBehind' || reason === 'OwnerDeleted'
  return wasLeft && isAvailable(copy) && report?.isEmpty === true
}

/** The reasons that no request overrides. */
function findObstacle(copy: Copy): string | undefined {
  if (copy.status?.role === 'Current') return 'it is the current copy'
  if (copy.status?.role === 'Discarded') return 'it is already being deleted'
  if (!isKept(copy)) return 'it may be about to become the current copy'
  if (copy.spec.inferred && !copy.status?.replacedBy && copy.status?.state !== 'MachineRemoved')
    return `the agent on ${copy.spec.machineName} is too old to delete it; upgrade Flotilla there`
  if (copy.status?.isRetained)
    return `Flotilla does not delete persistentvolume/${copy.spec.volumeName}; an administrator must delete it and its files`
  return undefined
}

function describeDamage(current: Copy): string | undefined {
  const { machineName } = current.spec
  const state = current.status?.state
  if (state === 'MachineRemoved') return `it may be the only copy, because ${machineName} was removed`
  if (current.status?.hasFailedDisk)
    return `it may be the only intact copy, because a disk of ${machineName} has failed`
  if (state === 'Unreachable') return `it may be the only copy, because ${machineName} is not ready`
  if (!isAvailable(current)) return `it may be the only copy, because the current one is missing on ${machineName}`
  if (isDisowned(current)) return `${machineName} reports that the current copy has been replaced`
  return isRolledBack(current) ? `the disk of the current copy on ${machineName} was rolled back` : undefined
}

function findUniqueData(copy: Copy, current: Copy, request: DeletionRequest): string | undefined {
  const { reason, newerThanBackup, precedesLoss, lineage } = copy.status ?? {}
  if (reason !== 'Moved' && reason !== 'Replaced') return 'no other copy has its data'
  if (hasLateWrites(copy)) return 'it was written to while unreachable, and no other copy has those writes'
  // The transfer identifies exactly one copy, and the user has requested that transfer to replace it.
  if (reason === 'Replaced' && request === 'Transfer') return undefined
  if (reason === 'Moved' && lineage !== undefined && lineage.id === current.status?.lineage?.id) return undefined
  if (newerThanBackup) return `it is newer than the restored backup of ${newerThanBackup}`
  if (precedesLoss || current.status?.lineage?.followsLoss)
    return 'it may have the only copy of data that was lost, left or replaced later'
  return request === 'Expiry' ? 'the current copy does not continue its data' : undefined
}
