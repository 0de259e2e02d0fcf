/** The WebSocket session of `namespaces/NAME/images`. The client sees a command that reads the archive from stdin. */
import { setMaxListeners } from 'node:events'
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { createWebSocketStream, type WebSocket, WebSocketServer } from 'ws'
import { CLOSE, STATUS, STDERR, STDIN, STDOUT } from '../../../lib/client/exec.ts'
import { LAYER_OFFER, LayerOffer, readLayerOffer } from '../../../lib/domain/images/layer-offer.ts'
import {
  ImageOffer,
  ImageRestrictionError,
  LoadRequest,
  RESTRICTION_EXIT_CODE,
} from '../../../lib/domain/server-api/namespace-images.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { answerLayerOffer } from '../../images/base-layers.ts'
import { type Load, loadForNamespace } from '../../images/load.ts'
import { answerOffer } from '../../images/offer.ts'
import type { OpenAgentSocket } from '../../images/receivers.ts'
import { badRequest } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'

interface Upload {
  readonly registry: Registry
  readonly openSocket: OpenAgentSocket
  readonly namespace: string
  readonly query: URLSearchParams
}

/** Resolves with the result that the client receives on stdout. */
type Operation = (input: Pick<Load, 'archive' | 'disconnected'>, signal: AbortSignal) => Promise<object>

const MAX_MESSAGE_BYTES = 1024 * 1024
const PING_MS = 15_000
/** A client that has lost its connection would otherwise block the other loads of its namespace. */
const SILENCE_MS = 60_000
const LOAD_TIMEOUT_MS = 3 * 3_600_000
const RESTRICTION_DETAILS = { causes: [{ reason: 'ExitCode', message: String(RESTRICTION_EXIT_CODE) }] }

/** Resolves after the handshake. Rejects with 400 if the request is invalid. */
export async function acceptImageUpload(
  upload: Upload,
  incoming: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const operation = parseOperation(upload)
  const server = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload: MAX_MESSAGE_BYTES })
  await new Promise<void>((resolve, reject) => {
    socket.once('close', () => reject(badRequest('the WebSocket handshake was not completed')))
    server.on('wsClientError', (error) => reject(badRequest(`invalid WebSocket handshake: ${error.message}`)))
    server.handleUpgrade(incoming, socket, head, (client) => {
      void serveUpload(operation, client)
      resolve()
    })
  })
}

function parseOperation({ registry, openSocket, namespace, query }: Upload): Operation {
  if (query.has(LAYER_OFFER))
    return async ({ archive: stdin, disconnected }) =>
      answerLayerOffer({ registry, openSocket, namespace }, await readLayerOffer(stdin, LayerOffer), disconnected)
  if (query.has('offer')) {
    const offer = ImageOffer.safeParse(tryParseObject(query.get('offer') ?? '')).data
    if (offer === undefined) throw badRequest('the parameter "offer" must list the IDs and names of the images')
    return ({ disconnected }) => answerOffer(registry, namespace, offer, disconnected)
  }
  const request = LoadRequest.safeParse(tryParseObject(query.get('request') ?? '')).data
  if (request === undefined) throw badRequest('the parameter "request" must name the images and their architecture')
  return (input, signal) => loadForNamespace(registry, openSocket, { namespace, request, ...input }, signal)
}

/** Never rejects: the client receives the failure. */
async function serveUpload(operation: Operation, client: WebSocket): Promise<void> {
  const connection = new AbortController()
  const session = new AbortController()
  // A request to each machine listens to the signal.
  setMaxListeners(0, connection.signal)
  client.once('close', () => connection.abort())
  const messages = createWebSocketStream(client, { readableObjectMode: true }).on('error', () => client.terminate())
  const send = (channel: number, text: string): void =>
    client.send(Buffer.concat([Buffer.from([channel]), Buffer.from(text)]))
  const pings = setInterval(() => client.ping(), PING_MS)
  const deadline = setTimeout(() => session.abort(new Error('the load timed out')), LOAD_TIMEOUT_MS)
  try {
    const input = { archive: readInput(messages), disconnected: connection.signal }
    send(STDOUT, JSON.stringify(await operation(input, session.signal)))
    send(STATUS, JSON.stringify({ status: 'Success' }))
  } catch (error) {
    const message = errorMessage(error)
    const details = error instanceof ImageRestrictionError ? RESTRICTION_DETAILS : undefined
    send(STDERR, message)
    send(STATUS, JSON.stringify({ status: 'Failure', message, details }))
  }
  session.abort()
  clearInterval(pings)
  clearTimeout(deadline)
  // Discard the remaining input, because the client's close frame is queued behind it.
  client.removeAllListeners('message').resume()
  client.close()
}

async function* readInput(messages: Duplex): AsyncGenerator<Buffer> {
  const iterator: AsyncIterator<Buffer> = messages[Symbol.asyncIterator]()
  for (;;) {
    const silence = setTimeout(() => messages.destroy(), scaledTimeout(SILENCE_MS))
    const { done, value: message } = await iterator.next().finally(() => clearTimeout(silence))
    if (done) throw new Error('the client has disconnected')
    if (message[0] === CLOSE) return
    if (message[0] === STDIN) yield message.subarray(1)
  }
}
