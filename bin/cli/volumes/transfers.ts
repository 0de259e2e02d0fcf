/** Creates VolumeTransfers and reports their progress. A transfer continues after Ctrl-C. */

import { randomUUID } from 'node:crypto'
import { type BackupSource, backupNamePrefix, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { ACCEPT_EMPTY } from '../../../crds/keys/backups.ts'
import { SOLE_REQUEST } from '../../../crds/keys/volumes.ts'
import {
  isFinished,
  listMembers,
  type TransferOperation,
  transferOperation,
  transferTarget,
  type VolumeTransfer,
  wasUnnecessary,
} from '../../../crds/machine/volume-transfer.ts'
import { TRANSFERS } from '../../../lib/client/resources.ts'
import { continuationOf, type FollowOptions, follow, readerOf } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../lib/util/printable.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'

type Spec = VolumeTransfer['spec']
/** The progress message of each phase. */
type Steps = Readonly<Record<string, string>>
export type Print = (line: string) => unknown

export interface TransferRequest {
  /** The claim or Unit that receives the data. */
  readonly target: BackupSource
  readonly spec: Pick<
    Spec,
    'backupName' | 'revertTransferName' | 'copyName' | 'empty' | 'machineName' | 'allowPartial' | 'import'
  >
  /** If true, the controller adds no other claims. */
  readonly isExclusive?: boolean | undefined
  /** If true, the backup may be empty or have replaced data. */
  readonly acceptsEmpty?: boolean
  readonly isDryRun?: boolean
}

const PROGRESS_INTERVAL_MS = 4_000
const NO_CONTROLLER_AFTER_MS = 5_000
const PAST_TENSE = {
  Move: 'moved',
  Restore: 'restored',
  Revert: 'reverted',
  Import: 'imported',
  Reset: 'reset',
} as const
const STEPS: Steps = {
  Stopping: 'stopping the pods that use it',
  Finishing: 'completing the copy',
  Switching: 'switching to the new copy',
}
const UNIT_STEPS: Steps = { Stopping: 'stopping the unit' }
const OPERATION_STEPS: Partial<Record<TransferOperation, Steps>> = {
  Revert: { Copying: 'checking the replaced data', Finishing: 'switching back', Switching: 'switching back' },
  Reset: { Copying: 'creating empty directories', Finishing: 'switching to them', Switching: 'switching to them' },
}

/**
 * Runs the transfers of one application, prints their results, and resolves with them. The controller adds the other
 * claims to a single request, and several requests form a group. Repeating a command follows the transfers that it has
 * already created.
 */
export async function runTransfers(session: Session, requests: readonly TransferRequest[]): Promise<VolumeTransfer[]> {
  const { api, signal } = session
  const { items: earlier } = await listObjects(api, TRANSFERS, { namespace: requests[0]?.target.namespace, signal })
  const running = requests.map((request) => earlier.find((one) => !isFinished(one) && isSameRequest(one, request)))
  const claimNames = requests.map(({ target }) => target.name).toSorted()
  const isGroup = requests.length > 1 || requests.some(({ isExclusive }) => isExclusive)
  const group = running.find(Boolean)?.spec.group ?? (isGroup ? { name: randomUUID(), claimNames } : undefined)

  const started: VolumeTransfer[] = []
  for (const [index, request] of requests.entries())
    started.push(running[index] ?? (await createTransfer(session, request, group)))
  const members = started[0] && !isGroup ? await awaitMembers(session, started[0]) : started
  return await Promise.all(members.map((transfer) => followTransfer(session, transfer)))
}

export function haveSucceeded(transfers: readonly VolumeTransfer[]): boolean {
  return transfers.every(({ status }) => status?.phase === 'Succeeded')
}

/** Resolves with the transfer and its members, once the controller has admitted or refused it. */
async function awaitMembers(session: Session, created: VolumeTransfer): Promise<VolumeTransfer[]> {
  const { api, out, signal } = session
  const printProgress = createTransferPrinter(out.line)
  return await follow(session, {
    ...transferSubject(session, created),
    check: async (transfer) => {
      if (transfer.status?.phase === undefined) {
        await printProgress(transfer)
        return undefined
      }
      const { items } = await listObjects(api, TRANSFERS, { namespace: transfer.metadata.namespace, signal })
      return listMembers(transfer, items)
    },
    continuation: continuationOf(created),
  })
}

function isSameRequest(transfer: VolumeTransfer, { target, spec }: TransferRequest): boolean {
  const fields = ['backupName', 'revertTransferName', 'copyName', 'machineName', 'allowPartial'] as const
  const hasSameTarget = sourceKey(transferTarget(transfer)) === sourceKey(target)
  const hasSameOperation = transferOperation(transfer) === transferOperation({ spec })
  return hasSameTarget && hasSameOperation && fields.every((field) => transfer.spec[field] === spec[field])
}

export async function createTransfer(
  { api, signal }: Session,
  { target, spec, acceptsEmpty, isDryRun }: TransferRequest,
  group?: Spec['group'],
): Promise<VolumeTransfer> {
  const generateName = `${transferOperation({ spec }).toLowerCase()}-${backupNamePrefix(target)}`
  // Imports that run at the same time may join each other.
  const soleRequest = group || spec.import ? {} : { [SOLE_REQUEST]: 'true' }
  const metadata = { generateName, annotations: { ...soleRequest, ...(acceptsEmpty && { [ACCEPT_EMPTY]: 'true' }) } }
  const subject = target.kind === 'Unit' ? { unitName: target.name } : { claimName: target.name }
  const draft = { metadata, spec: { ...subject, ...spec, group } }
  // An older server would drop the fields that it does not know, and take a revert for a move.
  const query = { fieldValidation: 'Strict' }
  return await createObject(api, TRANSFERS, draft, { namespace: target.namespace, query, isDryRun, signal })
}

/** The options of `follow` that all waits for a transfer share. */
export function transferSubject(
  session: Session,
  transfer: VolumeTransfer,
): Pick<FollowOptions<VolumeTransfer, never>, 'subject' | 'initial' | 'read' | 'onDeleted'> {
  return {
    subject: 'the transfer',
    initial: transfer,
    read: readerOf(session, TRANSFERS, transfer),
    onDeleted: () => {
      throw new Error(`volumetransfer/${transfer.metadata.name} was deleted`)
    },
  }
}

/** Prints the progress and the result, and resolves with the finished transfer. */
export async function followTransfer(
  session: Session,
  started: VolumeTransfer,
  printProgress: TransferPrinter = createTransferPrinter(session.out.line),
): Promise<VolumeTransfer> {
  const transfer = await follow(session, {
    ...transferSubject(session, started),
    check: async (latest) => {
      await printProgress(latest)
      return isFinished(latest) ? latest : undefined
    },
    continuation: continuationOf(started),
  })
  const { phase, message } = transfer.status ?? {}
  const done = PAST_TENSE[transferOperation(transfer)]
  if (phase === 'Failed')
    session.out.note(printable(`error: ${sourceKey(transferTarget(transfer))} was not ${done}: ${message}`))
  return transfer
}

export type TransferPrinter = (transfer: VolumeTransfer) => Promise<void>

/** Prints the progress and success of one transfer, without repeating itself. The caller reports a failure. */
export function createTransferPrinter(print: Print): TransferPrinter {
  const startMs = performance.now()
  let shown = { text: '', phase: '', atMs: 0 }
  return async (transfer) => {
    const nowMs = performance.now()
    const { phase = '', message = '' } = transfer.status ?? {}
    const hasSucceeded = phase === 'Succeeded'
    const text = hasSucceeded ? message : describeProgress(transfer, nowMs - startMs)
    const isDue = phase !== shown.phase || nowMs - shown.atMs > PROGRESS_INTERVAL_MS
    if (phase === 'Failed' || text === shown.text || !isDue) return
    shown = { text, phase, atMs: nowMs }
    const done = wasUnnecessary(transfer) ? 'unchanged' : PAST_TENSE[transferOperation(transfer)]
    const outcome = hasSucceeded ? ` ${done}` : ''
    await print(printable(`${sourceKey(transferTarget(transfer))}${outcome}: ${text}`))
  }
}

function describeProgress({ spec, status = {} }: VolumeTransfer, elapsedMs: number): string {
  const { phase, machineName, totalBytes, progress, message } = status
  if (phase === undefined) return elapsedMs > NO_CONTROLLER_AFTER_MS ? (message ?? 'waiting for the controllers') : ''
  // The total is an estimate, which the copy can exceed.
  const total = totalBytes && totalBytes >= (progress?.bytes ?? 0) ? ` of about ${formatBytes(totalBytes)}` : ''
  const copied = progress?.bytes ? `: ${formatBytes(progress.bytes)}${total}` : ''
  const steps: Steps = { ...STEPS, ...(spec.unitName && UNIT_STEPS), ...OPERATION_STEPS[transferOperation({ spec })] }
  const step = steps[phase] ?? `copying to ${machineName}${copied}`
  return message ? `${step}: ${message}` : step
}
