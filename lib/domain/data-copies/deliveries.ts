/** Finds the VolumeTransfer that last brought data to a claim or Unit. Pure. */
import { type VolumeTransfer, wasUnnecessary } from '../../../crds/machine/volume-transfer.ts'

type Transfer = Readonly<VolumeTransfer>

export function findLatest(transfers: readonly Transfer[]): Transfer | undefined {
  const phaseMs = ({ status }: Transfer): number => Date.parse(status?.phaseTime ?? '')
  return transfers.toSorted((a, b) => phaseMs(b) - phaseMs(a))[0]
}

/** Takes the transfers of one claim or Unit. */
export function findLastDelivery(transfers: readonly Transfer[]): Transfer | undefined {
  return findLatest(transfers.filter((transfer) => transfer.status?.phase === 'Succeeded' && !wasUnnecessary(transfer)))
}
