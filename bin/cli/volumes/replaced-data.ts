/** What follows a transfer: the wait for the application, and the commands for the data that it has replaced. */

import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import {
  hasReplacedData,
  transferTarget,
  type VolumeTransfer,
  wasUnnecessary,
} from '../../../crds/machine/volume-transfer.ts'
import {
  type Copy,
  copiesOf,
  findCurrent,
  formatDiscardCommand,
  formatRevertCommand,
  isDeletedUnused,
  isKept,
  ownerKey,
  wasReplacedUnreachable,
} from '../../../lib/domain/data-copies/copies.ts'
import { mayDelete } from '../../../lib/domain/data-copies/deletion.ts'
import { findRevertObstacle, isReportedLoss } from '../../../lib/domain/data-copies/revert.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import { awaitApplication } from './application.ts'
import { pollCopies } from './copies.ts'
import { haveSucceeded, runTransfers, type TransferRequest } from './transfers.ts'
import { warnIfUnchecked } from './unchecked.ts'

interface Hints {
  readonly revert: string | undefined
  readonly discards: readonly string[]
}

/** Runs a revert or reset, and resolves with the exit code. */
export async function replaceData(
  session: Session,
  requests: readonly TransferRequest[],
  timeoutMs: number,
): Promise<number> {
  await warnIfUnchecked(session, 'which replicas will be stopped, even if no other is available')
  const transfers = await runTransfers(session, requests)
  return haveSucceeded(transfers) ? await finishReplacement(session, transfers, timeoutMs) : 1
}

/** Waits for the application, prints the next commands, and resolves with the exit code. */
export async function finishReplacement(
  session: Session,
  transfers: readonly VolumeTransfer[],
  timeoutMs: number,
): Promise<number> {
  const hasRecovered = await awaitApplication(session, transfers, timeoutMs)
  if (hasRecovered) await printReplacedDataHints(session, transfers)
  else await printRevertHint(session, transfers)
  return hasRecovered ? 0 : 1
}

/** Prints the commands for the data that the transfers of one application have replaced. */
async function printReplacedDataHints(session: Session, transfers: readonly VolumeTransfer[]): Promise<void> {
  const { revert, discards } = await readHints(session, transfers)
  if (revert) session.out.note(`to switch back: ${revert}`)
  for (const command of discards) session.out.note(`to delete the replaced data: ${command}`)
}

async function printRevertHint(session: Session, transfers: readonly VolumeTransfer[]): Promise<void> {
  const { revert } = await readHints(session, transfers)
  if (revert) session.out.note(`to switch back: ${revert}`)
}

/** Waits until the records show the transfers, so that the user's next command acts on the right copies. */
async function awaitRecords(
  session: Session,
  transfers: readonly VolumeTransfer[],
): Promise<readonly Copy[] | undefined> {
  const areRecorded = (copies: readonly Copy[]): boolean => transfers.every((transfer) => isRecorded(transfer, copies))
  try {
    if (!(await hasFeature(session, 'DataCopies'))) return undefined
    return await pollCopies(session, transfers[0]?.metadata.namespace, areRecorded)
  } catch (error) {
    // A failed request for a hint must not fail a transfer that has succeeded.
    if (!session.signal.aborted) session.out.warn(`cannot check the replaced data: ${errorMessage(error)}`)
    return undefined
  }
}

async function readHints(session: Session, transfers: readonly VolumeTransfer[]): Promise<Hints> {
  const copies = await awaitRecords(session, transfers)
  if (copies === undefined) {
    const keys = transfers.filter(hasReplacedData).map(transferTarget).map(sourceKey)
    const discards = keys.map((key) => `flotilla volume discard ${key}`)
    return { revert: keys[0] && `flotilla volume revert ${keys[0]}`, discards }
  }

  const replaced = transfers.flatMap(({ metadata }) =>
    copies.filter((copy) => isKept(copy) && copy.status?.replacedBy === metadata.name),
  )
  const revertible = replaced.find((copy) => findRevertObstacle(copy) === undefined && !copy.status?.hasFailedDisk)
  const discards = replaced.flatMap((copy) => suggestDiscard(copy, copiesOf(copies, copy.spec.owner)) ?? [])
  return {
    revert: revertible && suggestRevert(revertible, copiesOf(copies, revertible.spec.owner)),
    discards: [...new Set(discards)],
  }
}

function isRecorded(transfer: VolumeTransfer, all: readonly Copy[]): boolean {
  const copies = copiesOf(all, transferTarget(transfer))
  if (wasUnnecessary(transfer) || copies.length === 0) return true
  const hasOneCurrent = copies.filter(({ status }) => status?.role === 'Current').length === 1
  // The controller writes the message last.
  const areExplained = copies.filter(isKept).every(({ status }) => status?.message !== undefined)
  return hasOneCurrent && areExplained && findCurrent(copies)?.status?.origin?.transferName === transfer.metadata.name
}

function suggestRevert(copy: Copy, copies: readonly Copy[]): string {
  const isDefault = copies.find(isKept) === copy && !copies.some((other) => isReportedLoss(other, copies))
  return isDefault ? `flotilla volume revert ${ownerKey(copy)}` : formatRevertCommand(copy)
}

/** Prefers the command without `--copy`, which checks the current copy again when the user runs it. */
function suggestDiscard(copy: Copy, copies: readonly Copy[]): string | undefined {
  // Its machine has yet to check it for later writes.
  if (wasReplacedUnreachable(copy) && copy.status?.state === 'Unreachable') return undefined
  const replaced = copies.filter((other) => isKept(other) && !isDeletedUnused(other))
  const areAllSafe = replaced.every((kept) => mayDelete(kept, copies, 'IfSafe').isAllowed)
  if (areAllSafe) return `flotilla volume discard ${ownerKey(copy)}`
  return mayDelete(copy, copies, 'Force').isAllowed ? formatDiscardCommand(copy) : undefined
}
