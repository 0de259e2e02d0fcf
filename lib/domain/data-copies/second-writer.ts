/** Warns that a transfer cannot stop an application on a machine that is out of reach. Pure. */
import type { StatefulSet } from '../../../crds/kubernetes/index.ts'
import { type ClaimOwner, findReplicaMembership } from '../../../crds/kubernetes/replicated-claims.ts'
import { transferOperation, transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { type Copy, copiesOf } from './copies.ts'

/** Whether the other members refill the claim. The database then decides which writes count, and fences the old member. */
export function isReplicaReset(transfer: Readonly<VolumeTransfer>, sets: readonly ClaimOwner[]): boolean {
  if (transferOperation(transfer) !== 'Reset') return false
  const spec = findReplicaMembership(transferTarget(transfer), sets)?.set.spec as StatefulSet['spec'] | undefined
  return (spec?.replicas ?? 1) > 1
}

/** The copy that the transfer replaces or has replaced, if the application may still be running on it. */
export function findUnfencedCopy(
  transfer: Readonly<VolumeTransfer>,
  copies: readonly Copy[],
  sets: readonly ClaimOwner[] = [],
): Copy | undefined {
  if (transferOperation(transfer) === 'Move' || isReplicaReset(transfer, sets)) return undefined
  return copiesOf(copies, transferTarget(transfer)).find(({ status = {} }) => {
    const { role, reason, replacedBy, state, hasFailedDisk } = status
    const wasInUse = role === 'Current' || reason === 'LeftBehind' || replacedBy === transfer.metadata.name
    return wasInUse && (state === 'MachineRemoved' || (state === 'Unreachable' && !hasFailedDisk))
  })
}

export function describeSecondWriter({ spec, status }: Copy, machine = spec.machineName): string {
  const risk = `the old copy may still be written to if the application is running on ${machine}`
  if (status?.state === 'MachineRemoved') return `${risk}, which was removed; make sure that it is powered off`
  return `${risk}, which is unreachable; power it off if you can, and check "flotilla status" when it returns`
}
