/** Derives from backups and transfers on which machine the data of a claim or Unit was last known to be. Pure. */
import { type BackupSource, backupTimeMs, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { affects, type VolumeTransfer, wasUnnecessary } from '../../crds/machine/volume-transfer.ts'

type Backup = Readonly<VolumeBackup>
type Transfer = Readonly<VolumeTransfer>

export interface DataLocation {
  readonly machineName: string | undefined
  readonly timeMs: number
}

export function backupLocation(backup: Backup): DataLocation {
  return { machineName: backup.status?.machineName, timeMs: backupTimeMs(backup) }
}

/** Undefined unless the transfer has delivered data. */
export function transferLocation(transfer: Transfer): DataLocation | undefined {
  const { status } = transfer
  if (status?.phase !== 'Succeeded' || wasUnnecessary(transfer)) return undefined
  return { machineName: status.machineName, timeMs: Date.parse(status.phaseTime ?? '') }
}

/** The last move, restore or revert that has succeeded. */
export function findLastTransfer(target: BackupSource, transfers: readonly Transfer[]): Transfer | undefined {
  const finishedMs = (transfer: Transfer): number => transferLocation(transfer)?.timeMs ?? 0
  const succeeded = transfers.filter((transfer) => affects(target, transfer) && transferLocation(transfer))
  return succeeded.sort((a, b) => finishedMs(b) - finishedMs(a))[0]
}

/** Where the last transfer since the backup has put the data. */
export function findTransferLocation(
  target: BackupSource,
  backup: Backup,
  transfers: readonly Transfer[],
): DataLocation | undefined {
  const last = findLastTransfer(target, transfers)
  const location = last && transferLocation(last)
  return location && location.timeMs > backupTimeMs(backup) ? location : undefined
}

/** A host that has joined under the same name since is another machine. */
export function findOriginalMachine<T extends Readonly<Machine>>(
  { machineName, timeMs }: DataLocation,
  machines: readonly T[],
): T | undefined {
  const machine = machines.find(({ metadata }) => metadata.name === machineName)
  return Date.parse(machine?.metadata.creationTimestamp ?? '') <= timeMs ? machine : undefined
}
