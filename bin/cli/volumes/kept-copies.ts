/** Tells the user about the kept sources of moves, which can be newer than any backup. */
import {
  type BackupSource,
  completedBackups,
  sourceKey,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { MACHINES, TRANSFERS, VOLUME_BACKUPS, VOLUMES } from '../../../lib/client/resources.ts'
import {
  type CopyInventory,
  describeKeptCopy,
  findKeptCopy,
  suggestKeptCopy,
} from '../../../lib/workloads/kept-copies.ts'
import { readObject } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { list, listIfAllowed } from './backups.ts'

/** Warns if a kept copy is newer than `backup`, which defaults to the newest one. */
export async function warnOfKeptCopy(
  session: Session,
  source: BackupSource,
  backup?: Readonly<VolumeBackup>,
): Promise<void> {
  const inventory = await loadCopyInventory(session, source.namespace)
  if (findKeptCopy(source, undefined, inventory) === undefined) return
  const listBackups = (): Promise<VolumeBackup[]> => listIfAllowed(session, VOLUME_BACKUPS, source.namespace)
  const compared = backup ?? completedBackups(await listBackups(), source)[0]
  const move = findKeptCopy(source, compared, inventory)
  if (move === undefined) return
  session.out.note(printable(`warning: ${sourceKey(source)}: ${describeKeptCopy(move, compared)}`))
  session.out.note(printable(suggestKeptCopy(source, move)))
}

/** For the claims and Units whose last transfer took their data to the machine. */
export async function warnOfCopiesAfterRemoval(session: Session, machineName: string): Promise<void> {
  const transfers = await listIfAllowed<VolumeTransfer>(session, TRANSFERS, undefined)
  const oldestFirst = transfers
    .filter(({ status }) => status?.phase === 'Succeeded')
    .sort((a, b) => Date.parse(a.status?.phaseTime ?? '') - Date.parse(b.status?.phaseTime ?? ''))
  const latest = new Map(oldestFirst.map((transfer) => [sourceKey(transferTarget(transfer)), transfer]))
  for (const transfer of latest.values())
    if (transfer.status?.machineName === machineName) await warnOfKeptCopy(session, transferTarget(transfer))
}

/** Throws before a revert is created, because a failed one stays a problem in `flotilla status`. */
export async function rejectRemovedMachine(
  session: Session,
  target: BackupSource,
  reverted: VolumeTransfer,
): Promise<void> {
  const name = await findRemovedMachine(session, reverted)
  if (name === undefined) return
  await warnOfKeptCopy(session, target)
  const listing = `"flotilla volume list ${sourceKey(target)}" shows its backups`
  throw new Error(`the replaced data was on ${name}, which has been removed; ${listing}`)
}

/** The machine that had the data which the transfer has replaced, if it is known to be gone. */
export async function findRemovedMachine(session: Session, transfer: VolumeTransfer): Promise<string | undefined> {
  const volumeName = transfer.status?.sourceVolume
  if (volumeName === undefined) return undefined
  const reading = readObject(session.api, VOLUMES, volumeName, { signal: session.signal })
  const volume = (await reading.catch(ignoreApiError(403, 404))) as PersistentVolume | undefined
  const name = volume && directoryMachine(volume)
  if (name === undefined) return undefined
  const machines = await list<Machine>(session, MACHINES).catch(ignoreApiError(403))
  const mayExist = machines === undefined || machines.some(({ metadata }) => metadata.name === name)
  return mayExist ? undefined : name
}

async function loadCopyInventory(session: Session, namespace: string): Promise<CopyInventory> {
  const transfers = await listIfAllowed<VolumeTransfer>(session, TRANSFERS, namespace)
  if (transfers.length === 0) return { transfers, machines: undefined, volumes: [] }
  return {
    transfers,
    machines: await list<Machine>(session, MACHINES).catch(ignoreApiError(403)),
    volumes: await listIfAllowed<PersistentVolume>(session, VOLUMES, undefined),
  }
}
