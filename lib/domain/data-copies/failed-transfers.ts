/** Decides which failed VolumeTransfers still need attention. Pure. */
import { SUPERSEDED_BY_TRANSFER } from '../../../crds/keys/volumes.ts'
import { affects, transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'

type Transfer = Readonly<VolumeTransfer>

/** A refused transfer was never assigned to a machine, so it has stopped and copied nothing. */
export function wasRefused({ status }: Transfer): boolean {
  return status?.phase === 'Failed' && status.machineName === undefined
}

/** Whether the transfer failed after it had begun, and is not marked as superseded. */
export function isOpenFailure(transfer: Transfer): boolean {
  const isSuperseded = transfer.metadata.annotations?.[SUPERSEDED_BY_TRANSFER] !== undefined
  return transfer.status?.phase === 'Failed' && !wasRefused(transfer) && !isSuperseded
}

/** An admitted transfer of the same data that follows the failed one. */
export function findLaterAttempt(failure: Transfer, all: readonly Transfer[]): Transfer | undefined {
  return all
    .filter((other) => other.status?.phase !== undefined && !wasRefused(other))
    .find((other) => affects(transferTarget(failure), other) && isLater(other, failure))
}

function isLater(other: Transfer, failure: Transfer): boolean {
  const differenceMs = changedMs(other) - changedMs(failure)
  if (differenceMs !== 0) return differenceMs > 0
  // Two failures with the same time must not supersede each other.
  return other.status?.phase !== 'Failed' || other.metadata.name > failure.metadata.name
}

function changedMs({ metadata, status }: Transfer): number {
  return Date.parse(status?.phaseTime ?? metadata.creationTimestamp ?? '')
}
