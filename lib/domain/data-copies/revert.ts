/** How the CLI and the console request that a kept copy become current. Pure. */
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { type Copy, generationOf, isAbandoned, isAvailable, isDisowned, isDiverged, isKept } from './copies.ts'

/** An older agent reports no copies, and finds replaced data only through the transfer that replaced it. */
export function buildRevertSpec(copy: Copy): Pick<VolumeTransfer['spec'], 'copyName' | 'revertTransferName'> {
  const replacedBy = copy.status?.replacedBy
  return copy.spec.inferred && replacedBy ? { revertTransferName: replacedBy } : { copyName: copy.metadata.name }
}

/** Completes "the copy …". Clients check first, because a failed transfer stays a problem in `flotilla status`. */
export function findRevertObstacle(copy: Copy): string | undefined {
  const { machineName, discard, owner } = copy.spec
  const { role, state } = copy.status ?? {}
  if (discard || role === 'Discarded') return 'is being deleted'
  if (!isKept(copy) && !isDisowned(copy)) return 'is not a kept copy'
  if (state === 'MachineRemoved') return `was on ${machineName}, which has been removed`
  if (state === 'Unreachable') return `is on ${machineName}, which is not ready`
  if (!isAvailable(copy)) return `is missing on ${machineName}`
  if (copy.metadata.namespace === owner.namespace) return undefined
  const remedy = `run "flotilla undo namespace/${owner.namespace}" first, or create the namespace if it has no history`
  return `belongs to the deleted namespace ${owner.namespace}; ${remedy}`
}

/** Whether the owner has run on this copy and left it, so that a revert that names no copy may mean this one. */
export function isReportedLoss(copy: Copy, copies: readonly Copy[]): boolean {
  return (isAbandoned(copy, copies) || isDiverged(copy)) && isAvailable(copy) && generationOf(copy) > 0
}
