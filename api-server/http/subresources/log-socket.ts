/** Sends a log over WebSocket, for browsers and client libraries. Messages carry the log's bytes, with no channel. */
import type { IncomingMessage } from 'node:http'
import { type Duplex, type Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { type WebSocket, WebSocketServer } from 'ws'
import { badRequest } from '../../registry/errors.ts'

const BASE64 = 'base64.binary.k8s.io'
const PROTOCOLS = ['binary.k8s.io', BASE64]
/** The client has nothing to send. */
const MAX_PAYLOAD_BYTES = 1_024
const CLOSE_NORMAL = 1000

/** Resolves after the handshake. Rejects with 400 if that is invalid. */
export async function sendLogOverSocket(
  log: Readable,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  log.on('error', () => socket.destroy())
  if (socket.destroyed) return void log.destroy()
  socket.once('close', () => log.destroy())
  const client = await accept(request, socket, head)
  client.on('error', () => client.terminate())
  const encode = (bytes: Buffer) => (client.protocol === BASE64 ? bytes.toString('base64') : bytes)
  const messages = new Writable({ write: (bytes, _encoding, done) => client.send(encode(bytes), done) })
  // As in Kubernetes, an empty message announces that the stream is open.
  messages.write(Buffer.alloc(0))
  pipeline(log, messages).then(
    () => client.close(CLOSE_NORMAL),
    () => client.terminate(),
  )
}

function accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<WebSocket> {
  const offered = request.headers['sec-websocket-protocol']?.split(',').map((one) => one.trim())
  const protocol = offered?.find((one) => PROTOCOLS.includes(one))
  if (offered && !protocol) throw badRequest(`a log requires one of the WebSocket protocols ${PROTOCOLS.join(', ')}`)
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: MAX_PAYLOAD_BYTES,
    handleProtocols: () => protocol ?? false,
  })
  return new Promise((resolve, reject) => {
    socket.once('close', () => reject(badRequest('the WebSocket handshake was not completed')))
    server.on('wsClientError', (error) => reject(badRequest(`invalid WebSocket handshake: ${error.message}`)))
    server.handleUpgrade(request, socket, head, resolve)
  })
}
