/** `flotilla volume revert` and `discard`: the commands for the data that a transfer has replaced. */

import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import {
  affects,
  hasReplacedData,
  replacedStateMachine,
  transferOperation,
  transferTarget,
  type VolumeTransfer,
} from '../../../crds/machine/volume-transfer.ts'
import { objectPath, TRANSFERS } from '../../../lib/client/resources.ts'
import type { Session } from '../client/session.ts'
import { awaitRestart, type Baseline, readBaseline, warnOfStop } from './application.ts'
import { list, parseSource } from './backups.ts'
import { findRemovedMachine, rejectRemovedMachine } from './kept-copies.ts'
import { runTransfers } from './transfers.ts'

interface Options {
  readonly namespace?: string
}

interface RevertOptions extends Options {
  readonly transfer?: string
  readonly timeout: string
}

/** The finished transfers that have replaced the data of one application. */
export interface Replacement {
  readonly baseline: Baseline
  readonly transfers: readonly VolumeTransfer[]
}

export async function revert(session: Session, word: string, options: RevertOptions): Promise<number> {
  const { api, out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const target = parseSource(word, options.namespace ?? api.namespace)
  const key = sourceKey(target)
  const transfers = await listWithReplacedData(session, target)
  const newest = transfers
    .filter((transfer) => affects(target, transfer) && !transfer.spec.discardReplaced)
    .find(({ metadata }) => options.transfer === undefined || metadata.name === options.transfer)
  if (newest === undefined && options.transfer !== undefined)
    throw new Error(`volumetransfer/${options.transfer} keeps no data of ${key}; omit --transfer to use the newest`)
  if (newest === undefined)
    throw new Error(`${key} has no replaced data to switch back to; "flotilla volume list ${key}" shows its backups`)
  await rejectRemovedMachine(session, target, newest)

  const operation = transferOperation(newest).toLowerCase()
  await out.line(`${key}: switching back to the data from before the ${operation} at ${newest.status?.phaseTime}`)
  const members = findMembers(newest, transfers)
  const baseline = await readBaseline(session, members.map(transferTarget))
  warnOfStop(session, baseline)
  const requests = members.map((member) => ({
    target: transferTarget(member),
    spec: { revertTransferName: member.metadata.name },
  }))
  const results = await runTransfers(session, requests)
  if (results === undefined) return 1
  return await finishReplacement(session, { baseline, transfers: results }, timeoutMs)
}

/** Waits for the application, prints the next commands, and resolves with the exit code. */
export async function finishReplacement(
  session: Session,
  { baseline, transfers }: Replacement,
  timeoutMs: number,
): Promise<number> {
  const hasRecovered = await awaitRestart(session, baseline, timeoutMs)
  if (hasRecovered) await noteReplacedData(session, transfers)
  else await noteRevert(session, transfers)
  return hasRecovered ? 0 : 1
}

export async function discard(session: Session, word: string, options: Options): Promise<void> {
  const { api, out, signal } = session
  const target = parseSource(word, options.namespace ?? api.namespace)
  const transfers = await listWithReplacedData(session, target)
  const own = transfers.filter((transfer) => affects(target, transfer))
  if (own.length === 0) await out.line(`${sourceKey(target)} has no replaced data`)
  for (const transfer of own) {
    const patch = { body: { spec: { discardReplaced: true } }, contentType: 'application/merge-patch+json', signal }
    await api.request('PATCH', objectPath(TRANSFERS, transfer.metadata.name, target.namespace), patch)
    await out.line(describeDiscard(transfer))
  }

  const members = own.flatMap((transfer) => findMembers(transfer, transfers))
  const remaining = members.filter((member) => !own.includes(member) && !member.spec.discardReplaced)
  for (const key of new Set(remaining.map((member) => sourceKey(transferTarget(member)))))
    out.note(`the application has more replaced data: flotilla volume discard ${key}`)
}

function describeDiscard(transfer: VolumeTransfer): string {
  const { sourceVolume, phaseTime } = transfer.status ?? {}
  const data = sourceVolume ? `persistentvolume/${sourceVolume}` : `the state on ${replacedStateMachine(transfer)}`
  // Users of a namespace may not read volumes, but provisioned ones have this prefix.
  if (sourceVolume && !sourceVolume.startsWith('pvc-'))
    return `Flotilla did not provision ${data}; delete it and its files yourself`
  return `${data}, replaced at ${phaseTime}, is marked for deletion`
}

/** Prints the commands for the data that the transfers of one application have replaced. */
export async function noteReplacedData(session: Session, transfers: readonly VolumeTransfer[]): Promise<void> {
  await noteRevert(session, transfers)
  for (const transfer of transfers.filter(hasReplacedData))
    session.out.note(`to delete the replaced data: flotilla volume discard ${sourceKey(transferTarget(transfer))}`)
}

export async function noteRevert(session: Session, transfers: readonly VolumeTransfer[]): Promise<void> {
  const transfer = transfers.find(hasReplacedData)
  if (transfer === undefined) return
  // A failed request for this hint must not fail a transfer that has succeeded.
  const removedMachine = await findRemovedMachine(session, transfer).catch(() => undefined)
  if (removedMachine === undefined)
    session.out.note(`to switch back: flotilla volume revert ${sourceKey(transferTarget(transfer))}`)
}

/** Of the target's namespace, newest first. */
async function listWithReplacedData(session: Session, { namespace }: BackupSource): Promise<VolumeTransfer[]> {
  const transfers = await list<VolumeTransfer>(session, TRANSFERS, namespace)
  const finishedMs = ({ status }: VolumeTransfer): number => Date.parse(status?.phaseTime ?? '')
  return transfers.filter(hasReplacedData).sort((a, b) => finishedMs(b) - finishedMs(a))
}

/** The transfer, and those that switched together with it. */
function findMembers(transfer: VolumeTransfer, all: readonly VolumeTransfer[]): VolumeTransfer[] {
  return all.filter((other) => other === transfer || transfer.status?.members?.includes(other.metadata.uid ?? ''))
}
