/**
 * `flotilla volume move`, `revert` and `discard` for a server of release 0.4.0, and `revert` for a custom role that
 * cannot read DataCopies. Kept data is identified by the transfer that has replaced it.
 */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { affects, hasReplacedData, transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { PODS, type ResourceType, TRANSFERS, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { listObjects, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import { findClaimGroup } from '../../../lib/domain/workloads/claim-groups.ts'
import type { Session } from '../client/session.ts'
import type { TransferRequest } from './transfers.ts'

const REPLICATION_CONTROLLERS: ResourceType = {
  ...PODS,
  kind: 'ReplicationController',
  plural: 'replicationcontrollers',
}

/** `first`, and the named claims that share a pod with it. The controllers of that release add no claim to a move. */
export async function findMoveGroup(
  { api, signal }: Session,
  first: BackupSource,
  named: readonly BackupSource[],
): Promise<BackupSource[]> {
  if (first.kind === 'Unit') return [first]
  const { namespace } = first
  const { items: pods } = await listObjects(api, PODS, { namespace, signal })
  const types = [...WORKLOAD_TYPES, REPLICATION_CONTROLLERS]
  const lists = await Promise.all(types.map((type) => listObjects(api, type, { namespace, signal })))
  const workloads = lists.flatMap(({ items }) => items)
  const keys = new Set(named.map(sourceKey))
  const isNamed = (name: string): boolean => keys.has(sourceKey({ ...first, name }))
  const { claimNames } = findClaimGroup(first.name, { namespace, pods, workloads }, isNamed)
  return claimNames.map((name) => ({ ...first, name }))
}

/** Prints the chosen transfer, and returns a request for it and for each that switched together with it. */
export async function prepareRevertByTransfer(
  session: Session,
  target: BackupSource,
  transferName: string | undefined,
): Promise<TransferRequest[]> {
  const key = sourceKey(target)
  const transfers = await listWithReplacedData(session, target)
  const chosen = transfers
    .filter((transfer) => affects(target, transfer) && !transfer.spec.discardReplaced)
    .find(({ metadata }) => transferName === undefined || metadata.name === transferName)
  if (chosen === undefined)
    throw new Error(`${key} has no such replaced data; "flotilla volume list ${key}" shows its backups`)
  await session.out.line(`${key}: switching back to the data from before ${chosen.status?.phaseTime}`)
  return transfers
    .filter((other) => other === chosen || chosen.status?.members?.includes(other.metadata.uid ?? ''))
    .map((member) => ({ target: transferTarget(member), spec: { revertTransferName: member.metadata.name } }))
}

export async function discardByTransfer(session: Session, target: BackupSource): Promise<void> {
  const { api, out, signal } = session
  const transfers = (await listWithReplacedData(session, target)).filter((transfer) => affects(target, transfer))
  if (transfers.length === 0) return await out.line(`${sourceKey(target)} has no replaced data`)
  out.note('warning: the records of the copies are not available, so this command cannot check what is deleted')
  for (const { metadata, status } of transfers) {
    const body = { spec: { discardReplaced: true } }
    await patchObject(api, TRANSFERS, metadata.name, { namespace: target.namespace, body, signal })
    await out.line(`the data that was replaced at ${status?.phaseTime} is marked for deletion`)
  }
}

/** Lists the transfers in the target's namespace that have replaced data, newest first. */
async function listWithReplacedData({ api, signal }: Session, { namespace }: BackupSource): Promise<VolumeTransfer[]> {
  const { items: transfers } = await listObjects(api, TRANSFERS, { namespace, signal })
  const finishedMs = ({ status }: VolumeTransfer): number => Date.parse(status?.phaseTime ?? '')
  return transfers.filter(hasReplacedData).sort((a, b) => finishedMs(b) - finishedMs(a))
}
