/** Operations on a workload's data, as plain API requests. Each tells the invariant what it gives up. */
import { isFinished as isBackupFinished } from '../../../crds/backup/volume-backup.ts'
import { DataCopy, VolumeBackup, VolumeTransfer } from '../../../crds/index.ts'
import { isFinished, type TransferStatus, transferOperation } from '../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type Copy, copiesOf, isKept } from '../../../lib/domain/data-copies/copies.ts'
import type { Inode } from '../runtime/disk.ts'
import { randomUUID } from '../substitutes/crypto.ts'
import type { Stateful } from './stateful.ts'
import { specPatch } from './user.ts'
import { eventually } from './waits.ts'

type TransferSpec = VolumeTransfer['spec']

export async function listRecords({ user, owner }: Stateful): Promise<Copy[]> {
  const { items } = await user.list(DataCopy, { namespace: owner.namespace })
  return copiesOf(items, owner)
}

export function waitForKeptCopy(workload: Stateful): Promise<Copy> {
  return eventually(`a kept copy of ${workload.name}`, async () => (await listRecords(workload)).find(isKept))
}

export function waitForUndoPeriod(workload: Stateful): Promise<Copy> {
  const isHeld = ({ status }: Copy): boolean => status?.report?.keepUntil !== undefined
  return eventually(`an undo period of ${workload.name}`, async () => (await listRecords(workload)).find(isHeld))
}

/** Resolves with the name of the transfer. */
export async function startTransfer({ user, owner }: Stateful, operation: TransferSpec): Promise<string> {
  const metadata = { name: `transfer-${randomUUID().slice(0, 8)}`, namespace: owner.namespace }
  const subject = owner.kind === 'Unit' ? { unitName: owner.name } : { claimName: owner.name }
  await user.create(VolumeTransfer, { metadata, spec: { ...subject, ...operation } })
  return metadata.name
}

/** Resolves with the final status, also after a failure. */
export async function attemptTransfer(workload: Stateful, spec: TransferSpec): Promise<TransferStatus> {
  const { operator, user, owner } = workload
  const history = operator.fleet.data.historyOf(workload.name)
  const rewinds = transferOperation({ spec }) === 'Move' ? 0 : 1
  history.allowedRewinds += rewinds
  const [origin] = history.latestRows
  const name = await startTransfer(workload, spec)
  const status = await eventually(`the end of ${name}`, async () => {
    const current = await user.get(VolumeTransfer, name, { namespace: owner.namespace })
    return isFinished(current) && current.status
  })
  if (status.phase === 'Failed') history.allowedRewinds -= rewinds
  else if (spec.empty && origin !== undefined) history.resetOrigins.add(origin)
  if (history.allowedRewinds < 0) throw new Error(`${name} has failed, but ${workload.name} has started on other data`)
  return status
}

export async function transfer(workload: Stateful, spec: TransferSpec): Promise<void> {
  const { phase, message } = await attemptTransfer(workload, spec)
  if (phase !== 'Succeeded') throw new Error(`the transfer of ${workload.name} has failed: ${message}`)
}

export async function revert(workload: Stateful): Promise<void> {
  const kept = await waitForKeptCopy(workload)
  await transfer(workload, { copyName: kept.metadata.name })
}

/** Resolves with the name of the backup once it has completed or failed. */
export async function backUp({ user, owner: { kind, name, namespace } }: Stateful): Promise<string> {
  const backupName = `backup-${randomUUID().slice(0, 8)}`
  await user.create(VolumeBackup, { metadata: { name: backupName, namespace }, spec: { source: { kind, name } } })
  await eventually(`the end of ${backupName}`, async () =>
    isBackupFinished(await user.get(VolumeBackup, backupName, { namespace })),
  )
  return backupName
}

export async function expire({ user, owner }: Stateful, copy: Copy): Promise<void> {
  await user.patch(DataCopy, copy.metadata.name, specPatch({ keepUntil: '2020-01-01T00:00:00Z' }, owner.namespace))
}

export function findDirectory({ operator }: Stateful, { spec, status }: Copy): Inode | undefined {
  const [path] = status?.report?.paths ?? []
  return path === undefined ? undefined : operator.fleet.host(spec.machineName).disk.find(path)
}

export async function discard(
  workload: Stateful,
  copy: Copy,
  mode: 'IfSafe' | 'Force',
): Promise<'discarded' | 'refused'> {
  const { operator, user, owner } = workload
  const { name } = copy.metadata
  const directory = findDirectory(workload, copy)
  if (directory) operator.fleet.data.releaseAbandonedRows(workload.name, directory, mode)
  try {
    await user.patch(DataCopy, name, specPatch({ discard: mode }, owner.namespace))
  } catch (error) {
    if (isApiError(error, 403) && !error.message.includes('cannot patch')) return 'refused'
    throw error
  }
  return await eventually(`a decision on ${name}`, async () => {
    const current = (await listRecords(workload)).find(({ metadata }) => metadata.uid === copy.metadata.uid)
    if (current === undefined) return 'discarded'
    return current.spec.discard ? undefined : 'refused'
  })
}
