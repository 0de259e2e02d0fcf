/** Warns that a transfer cannot stop an application on a machine that is out of reach. Pure. */
import { transferOperation, transferTarget, type VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { type Copy, copiesOf } from './copies.ts'

/** The copy that the transfer replaces or has replaced, if the application may still be running on it. */
export function findUnfencedCopy(transfer: Readonly<VolumeTransfer>, copies: readonly Copy[]): Copy | undefined {
  if (transferOperation(transfer) === 'Move') return undefined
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
