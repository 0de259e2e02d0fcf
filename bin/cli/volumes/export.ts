/** `flotilla volume export`. */
import { PassThrough } from 'node:stream'
import type WebSocket from 'ws'
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { childController } from '../../../lib/async/abort.ts'
import { drained } from '../../../lib/async/drained.ts'
import { attach } from '../../../lib/client/exec.ts'
import { CLAIMS, objectPath } from '../../../lib/client/resources.ts'
import { EXPORT_SUBRESOURCE, MAX_EXPORT_PAUSE_SECONDS } from '../../../lib/domain/agent-api/volume-streams.ts'
import { requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { readObject } from '../../../lib/domain/operations/client/objects.ts'
import { countRelayedBytes } from '../../../lib/http/relayed-buffers.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'
import { type Destination, openDestination } from './archives/destination.ts'
import { parseClaim } from './backups.ts'

export interface ExportOptions {
  readonly namespace?: string
  readonly to: string
  readonly maxPause: string
  readonly allowLive?: boolean
}

const PROGRESS_EVERY_MS = 4_000

export async function exportVolume(session: Session, word: string, options: ExportOptions): Promise<number> {
  const { api, out, signal } = session
  const claim = parseClaim(word, options.namespace ?? api.namespace, 'exported')
  const query = buildQuery(options)
  await requireSupportedServer(session)
  await readObject(api, CLAIMS, claim.name, { namespace: claim.namespace, signal })
  const destination = await openDestination(session, options.to)
  const path = `${objectPath(CLAIMS, claim.name, claim.namespace)}/${EXPORT_SUBRESOURCE}?${query}`
  const socket = await api.openSocket(path, signal).catch(async (error: unknown) => {
    await destination.cleanUp()
    throw error
  })
  try {
    const bytes = await download(session, claim, socket, destination)
    const isStandardOutput = options.to === '-'
    const place = isStandardOutput ? 'standard output' : options.to
    const summary = `${sourceKey(claim)} exported to ${place}: ${formatBytes(bytes)} received`
    if (isStandardOutput) out.note(summary)
    else await out.line(summary)
    return 0
  } catch (error) {
    await destination.cleanUp()
    // Other commands succeed if their reader exits early, but this one has then lost data.
    if (signal.aborted && !out.isBroken) throw error
    const cause = out.isBroken ? 'standard output was closed, or its disk is full' : errorMessage(error)
    out.note(printable(`error: ${sourceKey(claim)} was not exported: ${cause}`))
    return 1
  }
}

function buildQuery({ maxPause, allowLive }: ExportOptions): URLSearchParams {
  const maxPauseSeconds = parseDurationMs(maxPause) / 1_000
  if (maxPauseSeconds <= 0 || maxPauseSeconds > MAX_EXPORT_PAUSE_SECONDS)
    throw new Error(`--max-pause must be above 0 and at most ${MAX_EXPORT_PAUSE_SECONDS}s`)
  return new URLSearchParams({ maxPauseSeconds: String(maxPauseSeconds), ...(allowLive && { allowLive: 'true' }) })
}

/** Resolves with the size of the archive. Rejects with the first failure of either side, once both have stopped. */
async function download(
  { out, signal }: Session,
  claim: BackupSource,
  socket: WebSocket,
  destination: Destination,
): Promise<number> {
  const stop = childController(signal)
  const archive = new PassThrough()
  let bytes = 0
  const stdout = async (chunk: Buffer): Promise<void> => {
    bytes += chunk.length
    countRelayedBytes(chunk.length)
    if (!archive.destroyed && !archive.write(chunk)) await drained(archive)
  }
  const stderr = async (line: Buffer): Promise<void> => out.note(printable(`${sourceKey(claim)}: ${line}`))
  const progress = setInterval(() => {
    if (bytes > 0) out.note(`${sourceKey(claim)}: ${formatBytes(bytes)} received`)
  }, PROGRESS_EVERY_MS)
  const receive = async (): Promise<void> => {
    await attach(socket, { stdout, stderr }, stop.signal)
    archive.end()
  }
  const fail = (error: unknown): void => {
    stop.abort(error)
    archive.destroy()
  }
  await Promise.all([receive().catch(fail), destination.save(archive).catch(fail)])
  clearInterval(progress)
  stop.signal.throwIfAborted()
  stop.abort()
  return bytes
}
