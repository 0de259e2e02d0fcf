/**
 * The Kubernetes WebSocket channel protocol. The first byte of each message selects the stream, and the last message is
 * a Status with the command's outcome.
 */
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import { errorMessage } from '../../lib/util/errors.ts'

export const EXEC_PROTOCOL = 'v5.channel.k8s.io'

/** kubectl cp sends 32 KiB at a time. */
const MAX_MESSAGE_BYTES = 1024 * 1024
const PING_EVERY_MS = 15_000
const MAX_UNANSWERED = 2
export const CLOSE_NORMAL = 1000

export function offeredProtocols({ headers }: IncomingMessage): readonly string[] {
  return (headers['sec-websocket-protocol'] ?? '').split(',').map((protocol) => protocol.trim())
}

/** `protocol` is empty if the client offered none. ws is loaded when first needed: most agents never run a command. */
export async function openWebSocket(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  protocol: string,
): Promise<WebSocket> {
  const { WebSocketServer } = await import('ws')
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: MAX_MESSAGE_BYTES,
  })
  // ws rejects kubectl's protocol name, which contains a slash, so the header is handled here.
  delete request.headers['sec-websocket-protocol']
  if (protocol !== '') server.on('headers', (headers) => headers.push(`Sec-WebSocket-Protocol: ${protocol}`))
  return await new Promise((resolve, reject) => {
    // ws does not call back for a rejected handshake; it only closes the connection.
    socket.once('close', () => reject(new Error('the handshake was not completed')))
    server.handleUpgrade(request, socket, head, resolve)
  })
}

export const CHANNEL = { stdin: 0, stdout: 1, stderr: 2, status: 3, resize: 4, close: 255 } as const

export type Channel = (typeof CHANNEL)[keyof typeof CHANNEL]

export function frame(channel: number, payload: Uint8Array): Buffer {
  const message = Buffer.allocUnsafe(payload.length + 1)
  message[0] = channel
  message.set(payload, 1)
  return message
}

export function unframe(message: Buffer): { readonly channel: number; readonly payload: Buffer } {
  return { channel: message[0] ?? -1, payload: message.subarray(1) }
}

export function send(socket: WebSocket, message: Buffer | string): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.send(message, { binary: typeof message !== 'string' }, (error) => (error ? reject(error) : resolve()))
  })
}

/** The Status from which clients derive their own exit code. */
export function exitStatus(exitCode: number): Buffer {
  if (exitCode === 0) return Buffer.from(JSON.stringify({ metadata: {}, status: 'Success' }))
  return failure({
    message: 'command terminated with non-zero exit code',
    reason: 'NonZeroExitCode',
    details: { causes: [{ reason: 'ExitCode', message: String(exitCode) }] },
  })
}

/** The command could not be run at all. */
export function failureStatus(message: string): Buffer {
  return failure({ message, reason: 'InternalError', code: 500 })
}

function failure(what: object): Buffer {
  return Buffer.from(JSON.stringify({ metadata: {}, status: 'Failure', ...what }))
}

/** Keeps the connection alive during `work`, sends its outcome as the Status, and closes. Settles like `work`. */
export async function runSession<T>(socket: WebSocket, work: () => Promise<T>): Promise<T> {
  const stopPings = startKeepalive(socket)
  socket.on('error', () => socket.terminate())
  let status = exitStatus(0)
  try {
    return await work()
  } catch (error) {
    status = failureStatus(errorMessage(error))
    throw error
  } finally {
    await send(socket, frame(CHANNEL.status, status)).catch(() => {}) // the client has disconnected
    stopPings()
    socket.close(CLOSE_NORMAL)
  }
}

/** A session in which the client sends nothing. */
export interface OutputSession {
  readonly write: (chunk: Buffer) => Promise<void>
  /** Prints a line on the client. */
  readonly note: (text: string) => Promise<void>
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal
}

/** Accepts the upgrade and runs `work`, whose error is sent to the client. Rejects only if the handshake fails. */
export async function serveOutput(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  work: (session: OutputSession) => Promise<void>,
): Promise<void> {
  const client = await openWebSocket(request, socket, head, EXEC_PROTOCOL)
  const closed = new AbortController()
  client.once('close', () => closed.abort(new Error('the client has disconnected')))
  const session: OutputSession = {
    write: (chunk) => send(client, frame(CHANNEL.stdout, chunk)),
    note: (text) => send(client, frame(CHANNEL.stderr, Buffer.from(text))),
    signal: closed.signal,
  }
  await runSession(client, () => work(session)).catch(() => {})
}

/** Closes the socket after two unanswered pings, since a client that loses power sends no close frame. */
export function startKeepalive(socket: WebSocket): () => void {
  let unanswered = 0
  socket.on('pong', () => {
    unanswered = 0
  })
  const timer = setInterval(() => {
    // Backpressure keeps pongs from being read, so none is expected. The ping keeps the client from timing out.
    if (socket.isPaused) return socket.ping()
    if (unanswered >= MAX_UNANSWERED) socket.terminate()
    else socket.ping()
    unanswered += 1
  }, PING_EVERY_MS)
  return () => clearInterval(timer)
}
