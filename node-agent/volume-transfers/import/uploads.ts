/** Hands a client's connection to the import that waits for it. */
import type { IncomingMessage } from 'node:http'
import { type Duplex, PassThrough, type Readable } from 'node:stream'
import type { WebSocket } from 'ws'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { childController } from '../../../lib/async/abort.ts'
import { countRelayedBytes } from '../../../lib/http/relayed-buffers.ts'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { CHANNEL, EXEC_PROTOCOL, openWebSocket, runSession, unframe } from '../../server/channels.ts'
import { refuseUpgrade } from '../../server/reply.ts'

/** `archive` ends only if the client has confirmed that it is complete. Otherwise `signal` aborts. */
type Consumer<T> = (archive: Readable, signal: AbortSignal) => Promise<T>

interface Receiver {
  readonly transfer: Readonly<VolumeTransfer>
  readonly onProgress: (bytes: number) => void
  readonly signal: AbortSignal
}

export interface Uploads {
  /** Handles `VOLUME_IMPORT_PATH`. The client retries a 409. Settles when the connection closes. */
  accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void>
  /** Waits for the transfer's one upload, and reports the outcome of `consume` to the client. */
  receive<T>(receiver: Receiver, consume: Consumer<T>): Promise<T>
}

const CONNECT_TIMEOUT_MS = 30_000
/** For a client that is alive, but whose input has stalled. Pings detect a dead one within a minute. */
const IDLE_TIMEOUT_MINUTES = 30
const BUFFER_BYTES = 256 * 1024

export function createUploads(): Uploads {
  /** By the UID of the transfer. */
  const waiting = new Map<string, (client: WebSocket) => void>()

  async function awaitClient(uid: string, signal: AbortSignal): Promise<WebSocket> {
    try {
      return await withDeadline(signal, CONNECT_TIMEOUT_MS, () => new Promise((resolve) => waiting.set(uid, resolve)))
    } catch (error) {
      if (!(error instanceof DeadlineError)) throw error
      throw new Error('no client has sent an archive; run "flotilla volume import" again')
    } finally {
      waiting.delete(uid)
    }
  }

  return {
    accept: async (request, socket, head) => {
      const uid = new URL(request.url ?? '', 'https://agent').searchParams.get('transfer') ?? ''
      if (!waiting.has(uid)) return refuseUpgrade(socket, 409, 'the agent is not waiting for this upload')
      const client = await openWebSocket(request, socket, head, EXEC_PROTOCOL)
      client.pause()
      const handOver = waiting.get(uid)
      if (handOver === undefined) return client.terminate()
      waiting.delete(uid)
      handOver(client)
      await new Promise((resolve) => client.once('close', resolve))
    },
    receive: async ({ transfer, onProgress, signal }, consume) => {
      const client = await awaitClient(transfer.metadata.uid ?? '', signal)
      const stop = childController(signal)
      const archive = readArchive(client, onProgress, stop)
      return await runSession(client, () => consume(archive, stop.signal).finally(() => stop.abort()))
    },
  }
}

/** Aborts `stop` if the upload is interrupted. After `stop` has aborted, further input is discarded. */
function readArchive(client: WebSocket, onProgress: Receiver['onProgress'], stop: AbortController): Readable {
  const archive = new PassThrough({ highWaterMark: BUFFER_BYTES })
  const stalled = new Error(`the client has sent nothing for ${IDLE_TIMEOUT_MINUTES} minutes`)
  const idle = setTimeout(() => stop.abort(stalled), IDLE_TIMEOUT_MINUTES * 60_000)
  let receivedBytes = 0
  const onMessage = (message: Buffer): void => {
    const { channel, payload } = unframe(message)
    if (archive.writableEnded) return
    if (channel === CHANNEL.close) {
      clearTimeout(idle)
      archive.end()
    } else if (channel === CHANNEL.stdin) {
      idle.refresh()
      receivedBytes += payload.length
      onProgress(receivedBytes)
      countRelayedBytes(payload.length)
      if (!archive.write(payload)) client.pause()
    }
  }
  const discardInput = (): void => {
    clearTimeout(idle)
    archive.destroy()
    client.off('message', onMessage).resume()
  }
  archive.on('drain', () => client.resume())
  client.once('close', () => {
    if (!archive.writableEnded) stop.abort(new Error('the upload was interrupted; run "flotilla volume import" again'))
  })
  client.on('message', onMessage).resume()
  if (stop.signal.aborted) discardInput()
  else stop.signal.addEventListener('abort', discardInput)
  return archive
}
