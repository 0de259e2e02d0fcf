/** `flotilla volume import`. Until its upload is complete, the transfer depends on this command. */

import { Readable } from 'node:stream'
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import {
  IMPORT_SUBRESOURCE,
  type ImportSettings,
  isFinished,
  REQUIRED_VERSIONS,
  transferTarget,
  type VolumeTransfer,
} from '../../../crds/machine/volume-transfer.ts'
import { childController } from '../../../lib/async/abort.ts'
import { retry } from '../../../lib/async/retry.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { attach } from '../../../lib/client/exec.ts'
import { CLAIMS, objectPath, TRANSFERS } from '../../../lib/client/resources.ts'
import { requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { createObject, deleteObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { countRelayedBytes } from '../../../lib/http/relayed-buffers.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { type ArchiveSource, openSource } from './archives/source.ts'
import { parseClaim } from './backups.ts'
import { ensureNamespace } from './namespace.ts'
import { transferPermissions } from './permissions.ts'
import { finishReplacement } from './replaced-data.ts'
import {
  createTransfer,
  createTransferPrinter,
  followTransfer,
  type TransferPrinter,
  transferSubject,
} from './transfers.ts'

export interface ImportOptions {
  readonly namespace?: string
  readonly from: string
  readonly machine?: string
  readonly size?: string
  readonly owner?: string
  readonly allowLive?: boolean
  readonly timeout: string
}

/** The server's cache and the agent can lag behind the status that this command has read. */
const CONNECT_RETRY = { attempts: 40, delayMs: 250 }
const CANCEL_TIMEOUT_MS = 5_000
const MAX_ID = 2 ** 32 - 2

export async function importVolume(outer: Session, word: string, options: ImportOptions): Promise<number> {
  const claim = parseClaim(word, options.namespace ?? outer.api.namespace, 'imported')
  checkArguments(claim, options)
  const timeoutMs = parseTimeoutMs(options.timeout)
  await requireSupportedServer(outer)
  // Closes the source, which would otherwise keep the process alive.
  const closing = childController(outer.signal)
  const session: Session = { ...outer, signal: closing.signal }
  try {
    const source = await openSource(session, options.from, options.allowLive ?? false)
    const settings: ImportSettings = { ...source.settings, owner: options.owner, storage: options.size }
    const created = await createImport(session, claim, settings, options.machine)
    const printProgress = createTransferPrinter(session.out.line)
    const uploaded = await upload(session, created, source, printProgress).catch(async (error: unknown) => {
      await cancel(session, created)
      if (isApiError(error) || (outer.signal.aborted && !outer.out.isBroken)) throw error
      session.out.note(printable(`error: ${sourceKey(claim)} was not imported: ${errorMessage(error)}`))
    })
    const finished = uploaded && (await followTransfer(session, uploaded, printProgress))
    if (finished?.status?.phase === 'Failed') await dismissUnlessClaimExists(session, finished)
    if (finished?.status?.phase !== 'Succeeded') return 1
    return await finishReplacement(session, [finished], timeoutMs)
  } finally {
    closing.abort()
  }
}

function checkArguments({ name }: BackupSource, { size, owner }: ImportOptions): void {
  if (checkSubdomain(name))
    throw new Error(`"${name}" is not a valid name for a claim; use lowercase letters, digits, and "-" in place of "_"`)
  if (size !== undefined && !(quantityNumber(size) >= 1))
    throw new Error(`"${size}" is not a valid size; use a value such as 10Gi`)
  const ids = owner?.split(':')
  if (ids && !(ids.length === 2 && ids.every((id) => /^\d{1,10}$/.test(id) && Number(id) <= MAX_ID)))
    throw new Error(`"${owner}" is not a valid owner; use the numbers UID:GID, such as 999:999`)
}

/** Creates the namespace if it is missing. */
async function createImport(
  session: Session,
  target: BackupSource,
  settings: ImportSettings,
  machineName: string | undefined,
): Promise<VolumeTransfer> {
  const transfers = { group: TRANSFERS.group, resource: TRANSFERS.plural, namespace: target.namespace }
  const uploading = { ...transfers, verb: 'create', subresource: IMPORT_SUBRESOURCE }
  await requirePermissions(session, [...transferPermissions(target), uploading])
  const create = async (): Promise<VolumeTransfer> => {
    await checkClaim(session, target, settings)
    return await createTransfer(session, { target, spec: { import: settings, machineName } })
  }
  const created = await create().catch(ignoreApiError(404))
  if (created) return created
  await ensureNamespace(session, target.namespace)
  return await create()
}

/** The controller creates a missing claim after the upload, which is too late to learn of a quota or a policy. */
async function checkClaim(session: Session, claim: BackupSource, { storage }: ImportSettings): Promise<void> {
  const { api, out, signal } = session
  const { name, namespace } = claim
  if (await readObjectIfExists(api, CLAIMS, name, { namespace, signal })) {
    if (storage !== undefined) out.note(`warning: ${sourceKey(claim)} exists, so --size has no effect`)
    return
  }
  const spec = { accessModes: ['ReadWriteOnce' as const], resources: { requests: { storage: storage ?? '1Gi' } } }
  const dryRun = { namespace, isDryRun: true, signal }
  await createObject(api, CLAIMS, { metadata: { name }, spec }, dryRun).catch(ignoreApiError(404, 409))
}

/**
 * Resolves with the latest version of the transfer once its status decides the outcome: the whole archive was sent, or
 * the fleet has failed. Rejects if this side has failed, and the agent then never takes the archive for complete.
 */
async function upload(
  session: Session,
  created: VolumeTransfer,
  source: ArchiveSource,
  printProgress: TransferPrinter,
): Promise<VolumeTransfer> {
  const ready = await followUpload(session, created, printProgress, isReadyForUpload)
  if (isFinished(ready)) return ready

  const stop = childController(session.signal)
  const sending = send({ ...session, signal: stop.signal }, ready, source)
  let latest = ready
  const watching = followUpload({ ...session, signal: stop.signal }, ready, (transfer) => {
    latest = transfer
    return printProgress(transfer)
  })
  try {
    return (await Promise.race([sending, watching])) ?? latest
  } finally {
    stop.abort()
  }
}

/**
 * Prints the progress until the transfer has finished or `isReached` is true, and resolves with that version. It names
 * no continuation, because Ctrl-C cancels an import whose upload is incomplete.
 */
async function followUpload(
  session: Session,
  started: VolumeTransfer,
  printProgress: TransferPrinter,
  isReached: (transfer: VolumeTransfer) => boolean = () => false,
): Promise<VolumeTransfer> {
  return await follow(session, {
    ...transferSubject(session, started),
    check: async (transfer) => {
      if (isFinished(transfer) || isReached(transfer)) return transfer
      await printProgress(transfer)
      return undefined
    },
  })
}

function isReadyForUpload({ status }: VolumeTransfer): boolean {
  return (status?.progress?.version ?? 0) >= REQUIRED_VERSIONS.Import
}

async function send({ api, signal }: Session, transfer: VolumeTransfer, source: ArchiveSource): Promise<undefined> {
  const { name, namespace } = transfer.metadata
  const path = `${objectPath(TRANSFERS, name, namespace)}/${IMPORT_SUBRESOURCE}`
  const socket = await retry(() => api.openSocket(path, signal), {
    ...CONNECT_RETRY,
    isRetryable: (error) => isApiError(error, 409, 503),
    signal,
  })
  const failure = childController(signal)
  const ignore = async (): Promise<void> => {}
  const streams = { stdin: Readable.from(readSource(source, failure)), stdout: ignore, stderr: ignore }
  // The transfer reports the errors of the agent and a lost connection.
  await attach(socket, streams, failure.signal).catch(ignore)
  failure.signal.throwIfAborted()
  return undefined
}

/** Aborts `failure` for the errors of the source, but not for the one that a closed connection throws into `yield`. */
async function* readSource(source: ArchiveSource, failure: AbortController): AsyncGenerator<Buffer> {
  const chunks = source.read()[Symbol.asyncIterator]()
  for (;;) {
    const { done, value } = await chunks.next().catch((error: unknown) => {
      failure.abort(error)
      throw error
    })
    if (done) return
    countRelayedBytes(value.length)
    yield value
  }
}

/** The user has seen the error. Without a claim, `flotilla status` would report a problem about nothing for a day. */
async function dismissUnlessClaimExists(session: Session, transfer: VolumeTransfer): Promise<void> {
  const { api, signal } = session
  const { name, namespace } = transferTarget(transfer)
  if (!(await readObjectIfExists(api, CLAIMS, name, { namespace, signal }))) await cancel(session, transfer)
}

/** If the server is unreachable, the agent fails the transfer, because its upload is missing. */
async function cancel({ api }: Session, { metadata }: VolumeTransfer): Promise<void> {
  const { name, namespace } = metadata
  await withDeadline(undefined, CANCEL_TIMEOUT_MS, (signal) =>
    deleteObject(api, TRANSFERS, name, { namespace, signal }),
  ).catch(() => {})
}
