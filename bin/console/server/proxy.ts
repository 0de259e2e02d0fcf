/** Proxies requests to the API server with the user's credentials, applying backpressure in both directions. */
// biome-ignore lint/style/noRestrictedImports: a streaming proxy
import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from 'node:http'
// biome-ignore lint/style/noRestrictedImports: a streaming proxy
import { request as httpsRequest } from 'node:https'
import { type Duplex, Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Dispatcher } from 'undici'
import { explainUnreachable } from '../../../lib/client/api-error.ts'
import type { ServerConnection } from '../../../lib/client/server-connection.ts'
import { pipeUntilClosed } from '../../../lib/http/splice.ts'
import { requestedSubprotocols } from './link-sessions.ts'
import { SANDBOXED_HEADERS, SECURITY_HEADERS, unavailable } from './responses.ts'
import type { AuthHeaderSource, UserSession } from './sessions.ts'
import type { Upstream } from './upstream.ts'

/** Applies to the response headers only. Bodies such as logs may stream indefinitely. */
const HEADERS_TIMEOUT_MS = 70_000
const CONNECT_TIMEOUT_MS = 15_000

const FORWARDED_REQUEST_HEADERS = ['accept', 'accept-encoding', 'content-type', 'content-length', 'if-none-match']
const FORWARDED_RESPONSE_HEADERS =
  /^(?:content-(?:type|length|encoding|disposition)|vary|etag|last-modified|warning|retry-after|audit-id|x-kubernetes-.*)$/

/** Identifies the console in managedFields and in the audit log. */
export const USER_AGENT = 'flotilla-console'

/** `path` is relative to the server URL, which may have a path prefix. */
export async function proxyRequest(
  upstream: Upstream,
  visitor: UserSession,
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const stop = new AbortController()
  response.once('close', () => stop.abort())
  const hasBody = request.headers['content-length'] !== undefined || request.headers['transfer-encoding'] !== undefined
  const answer = await requestUpstream(upstream, visitor.authHeaders, path, {
    method: request.method as Dispatcher.HttpMethod,
    headers: filterHeaders((name) => FORWARDED_REQUEST_HEADERS.includes(name), request.headers),
    body: hasBody ? request : null,
    signal: stop.signal,
  })
  if (answer.statusCode === 401) visitor.onUnauthorized()
  response.writeHead(answer.statusCode, {
    ...SECURITY_HEADERS,
    ...filterHeaders((name) => FORWARDED_RESPONSE_HEADERS.test(name), answer.headers),
    ...SANDBOXED_HEADERS,
  })
  response.flushHeaders()
  await pipeline(answer.body, response).catch(() => response.destroy())
}

/** Rejects with an `HttpError` if the API server is unreachable. */
export async function requestUpstream(
  upstream: Upstream,
  proof: AuthHeaderSource,
  path: string,
  options: Omit<Dispatcher.RequestOptions, 'origin' | 'path' | 'signal'> & { readonly signal?: AbortSignal },
): Promise<Dispatcher.ResponseData> {
  const send = async ({ url, credentials }: ServerConnection): Promise<Dispatcher.ResponseData> => {
    const { origin, pathname } = new URL(url)
    // The watch pool has no idle timeout or connection limit; the browser enforces both.
    const [{ dispatcher, headers }, whose] = await Promise.all([credentials.watchAccess(), proof()])
    return await dispatcher.request({
      ...options,
      origin,
      body: options.body instanceof Readable ? readLazily(options.body) : (options.body ?? null),
      path: pathname.replace(/\/$/, '') + path,
      headersTimeout: HEADERS_TIMEOUT_MS,
      headers: { ...(options.headers as object), 'user-agent': USER_AGENT, ...headers, ...whose },
    })
  }
  return upstream
    .run(send, { isRepeatable: options.method === 'GET', signal: options.signal })
    .catch((error: unknown) => {
      throw unavailable(explainUnreachable(upstream.server, error))
    })
}

/** undici destroys a body if it cannot connect. This leaves the unread original intact for the next server. */
function readLazily(body: Readable): Readable {
  return Readable.from(body.iterator(), { objectMode: false })
}

function filterHeaders<T>(
  isWanted: (name: string) => boolean,
  headers: Readonly<Record<string, T>>,
): Record<string, T> {
  return Object.fromEntries(Object.entries(headers).filter(([name, value]) => value !== undefined && isWanted(name)))
}

/** Proxies an upgrade request (exec, attach). Rejects with an `HttpError` if the API server is unreachable. */
export async function proxyUpgrade(
  upstream: Upstream,
  visitor: UserSession,
  path: string,
  { headers }: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const disconnect = (): void => void socket.destroy()
  visitor.ended.addEventListener('abort', disconnect, { once: true })
  socket.once('close', () => visitor.ended.removeEventListener('abort', disconnect))
  const handshake = { ...handshakeOf(headers), 'user-agent': USER_AGENT, ...(await visitor.authHeaders()) }
  const {
    incoming,
    remote,
    head: early,
  } = await upstream
    .run((connection) => requestUpgrade(connection, path, handshake, socket), { isRepeatable: false })
    .catch((error: unknown) => {
      throw unavailable(explainUnreachable(upstream.server, error))
    })
  socket.write(formatResponseHead(incoming))
  if (remote === undefined) {
    await pipeline(incoming, socket).catch(() => socket.destroy())
    return
  }
  socket.write(early)
  remote.write(head)
  pipeUntilClosed(socket, remote)
}

async function requestUpgrade(
  connection: ServerConnection,
  path: string,
  headers: IncomingHttpHeaders,
  client: Duplex,
): Promise<UpgradeResult> {
  const options = await connection.credentials.httpsOptions()
  const url = new URL(connection.url)
  const outgoing = (url.protocol === 'http:' ? httpRequest : httpsRequest)(url, {
    ...options,
    path: url.pathname.replace(/\/$/, '') + path,
    headers: { ...options.headers, ...headers },
    timeout: CONNECT_TIMEOUT_MS,
  })
  client.once('close', () => outgoing.destroy())
  const result = await new Promise<UpgradeResult>((resolve, reject) => {
    outgoing.once('timeout', () => outgoing.destroy(new Error(`no response within ${CONNECT_TIMEOUT_MS} ms`)))
    outgoing.on('error', reject)
    outgoing.once('upgrade', (incoming, remote, head) => resolve({ incoming, remote, head }))
    outgoing.once('response', (incoming) => resolve({ incoming, remote: undefined, head: undefined }))
    outgoing.end()
  })
  outgoing.setTimeout(0)
  const unsubscribe = connection.onAbandon(() => client.destroy())
  client.once('close', unsubscribe)
  return result
}

interface UpgradeResult {
  readonly incoming: IncomingMessage
  /** Undefined if the server declined the upgrade. */
  readonly remote: Duplex | undefined
  readonly head: Buffer | undefined
}

/** Drops the subprotocol that carries the console's session token. */
function handshakeOf(headers: IncomingHttpHeaders): Record<string, string | string[] | undefined> {
  const own = filterHeaders((name) => /^(?:connection|upgrade|sec-websocket-(?:key|version))$/.test(name), headers)
  const protocols = requestedSubprotocols(headers['sec-websocket-protocol'])
  return protocols.length === 0 ? own : { ...own, 'sec-websocket-protocol': protocols.join(', ') }
}

function formatResponseHead({ statusCode, statusMessage, headers }: IncomingMessage): string {
  const isOpen = statusCode === 101
  const forwardedHeaders = isOpen ? /^(?:connection|upgrade|sec-websocket-.*)$/ : /^content-type$/
  const lines = Object.entries(filterHeaders((name) => forwardedHeaders.test(name), headers)).map(
    ([name, value]) => `${name}: ${value}\r\n`,
  )
  return `HTTP/1.1 ${statusCode} ${statusMessage}\r\n${lines.join('')}${isOpen ? '' : 'connection: close\r\n'}\r\n`
}
