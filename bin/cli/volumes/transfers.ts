/** Creates VolumeTransfers and reports their progress. A transfer continues after Ctrl-C. */

import { randomUUID } from 'node:crypto'
import { type BackupSource, backupNamePrefix, sourceKey } from '../../../crds/backup/volume-backup.ts'
import {
  isFinished,
  listMembers,
  SOLE_REQUEST,
  type TransferOperation,
  transferOperation,
  transferTarget,
  type VolumeTransfer,
  wasUnnecessary,
} from '../../../crds/machine/volume-transfer.ts'
import { collectionPath, TRANSFERS } from '../../../lib/client/resources.ts'
import { ACCEPT_EMPTY } from '../../../lib/domain/backups/empty-backups.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { continuationOf, noteIfInterrupted } from '../client/continuation.ts'
import { readObjectIfExists } from '../client/objects.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { printable } from '../terminal/output.ts'
import { list } from './backups.ts'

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

const POLL_MS = 250
const BYTES_EVERY_MS = 4_000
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
  const earlier = await list<VolumeTransfer>(session, TRANSFERS, requests[0]?.target.namespace)
  const running = requests.map((request) => earlier.find((one) => !isFinished(one) && isSameRequest(one, request)))
  const claimNames = requests.map(({ target }) => target.name).toSorted()
  const isGroup = requests.length > 1 || requests.some(({ isExclusive }) => isExclusive)
  const group = running.find(Boolean)?.spec.group ?? (isGroup ? { name: randomUUID(), claimNames } : undefined)

  const started: VolumeTransfer[] = []
  for (const [index, request] of requests.entries())
    started.push(running[index] ?? (await createTransfer(session, request, group)))
  const members = started[0] && !isGroup ? await awaitMembers(session, started[0]) : started
  return await Promise.all(members.map((transfer) => follow(session, transfer)))
}

export function haveSucceeded(transfers: readonly VolumeTransfer[]): boolean {
  return transfers.every(({ status }) => status?.phase === 'Succeeded')
}

/** Resolves with the transfer and its members, once the controller has admitted or refused it. */
async function awaitMembers(session: Session, created: VolumeTransfer): Promise<VolumeTransfer[]> {
  const hasPhase = ({ status }: VolumeTransfer): boolean => status?.phase !== undefined
  const listAll = (): Promise<VolumeTransfer[]> => list(session, TRANSFERS, created.metadata.namespace)
  const onError = noteIfInterrupted(session, continuationOf('the transfer', created))
  const admitted = await pollUntil(session, created, createTransferPrinter(session.out.line), hasPhase).catch(onError)
  // Like the transfer itself, the command outlasts an outage of the server.
  return listMembers(admitted, await retryTransient(session.signal, listAll).catch(onError))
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
  const body = { apiVersion: 'flotilla.dev/v1', kind: TRANSFERS.kind, metadata, spec: { ...subject, ...spec, group } }
  // An older server would drop the fields that it does not know, and take a revert for a move.
  const query = { fieldValidation: 'Strict', ...(isDryRun && { dryRun: 'All' }) }
  const { value } = await api.request('POST', collectionPath(TRANSFERS, target.namespace), {
    body,
    query,
    signal,
  })
  return value as VolumeTransfer
}

/** Prints the progress and the result, and resolves with the finished transfer. */
export async function follow(
  session: Session,
  started: VolumeTransfer,
  printProgress: TransferPrinter = createTransferPrinter(session.out.line),
): Promise<VolumeTransfer> {
  const onError = noteIfInterrupted(session, continuationOf('the transfer', started))
  const transfer = await pollUntil(session, started, printProgress).catch(onError)
  await printProgress(transfer)
  const { phase, message } = transfer.status ?? {}
  const done = PAST_TENSE[transferOperation(transfer)]
  if (phase === 'Failed')
    session.out.note(printable(`error: ${sourceKey(transferTarget(transfer))} was not ${done}: ${message}`))
  return transfer
}

/** Prints the progress until the transfer has finished or `isReached` is true, and resolves with that version. */
export async function pollUntil(
  session: Session,
  started: VolumeTransfer,
  printProgress: TransferPrinter,
  isReached: (transfer: VolumeTransfer) => boolean = () => false,
): Promise<VolumeTransfer> {
  let transfer = started
  while (!isFinished(transfer) && !isReached(transfer)) {
    await printProgress(transfer)
    transfer = await pollTransfer(session, transfer)
  }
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
    const isDue = phase !== shown.phase || nowMs - shown.atMs > BYTES_EVERY_MS
    if (phase === 'Failed' || text === shown.text || !isDue) return
    shown = { text, phase, atMs: nowMs }
    const done = wasUnnecessary(transfer) ? 'unchanged' : PAST_TENSE[transferOperation(transfer)]
    const outcome = hasSucceeded ? ` ${done}` : ''
    await print(printable(`${sourceKey(transferTarget(transfer))}${outcome}: ${text}`))
  }
}

/** Resolves with the same version while the server is unavailable. */
export async function pollTransfer({ api, signal }: Session, transfer: VolumeTransfer): Promise<VolumeTransfer> {
  const { name, namespace } = transfer.metadata
  await sleep(systemClock, POLL_MS, signal)
  signal.throwIfAborted()
  const latest = await readObjectIfExists(api, TRANSFERS, name, { namespace, signal }).catch((error: unknown) => {
    if (signal.aborted || !isTransientError(error)) throw error
    return transfer
  })
  if (latest === undefined) throw new Error(`volumetransfer/${name} was deleted`)
  return latest as VolumeTransfer
}

function describeProgress({ spec, status = {} }: VolumeTransfer, elapsedMs: number): string {
  const { phase, machineName, totalBytes, progress, message } = status
  if (phase === undefined) return elapsedMs > NO_CONTROLLER_AFTER_MS ? (message ?? 'waiting for the controllers') : ''
  const total = totalBytes ? ` of about ${formatBytes(totalBytes)}` : ''
  const copied = progress?.bytes ? `: ${formatBytes(progress.bytes)}${total}` : ''
  const steps: Steps = { ...STEPS, ...(spec.unitName && UNIT_STEPS), ...OPERATION_STEPS[transferOperation({ spec })] }
  const step = steps[phase] ?? `copying to ${machineName}${copied}`
  return message ? `${step}: ${message}` : step
}
