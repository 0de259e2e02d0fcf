/**
 * Relays one request to an API server and its response to the client.
 *
 * Fails over to the next server if the connection fails or, for read-only requests, if no response begins. A write is
 * never sent twice: the client gets a 503 because its outcome is unknown.
 */

import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http'
// biome-ignore lint/style/noRestrictedImports: a streaming proxy
import { type Agent, request as open } from 'node:https'
import { isIP } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { ServerAddress, ServerList } from '../../lib/client/server-list.ts'
import { FORWARDED_API_HEADER, ROOT_CLIENT_HEADER } from '../../lib/domain/server-api/legacy-forwarding.ts'

export interface Upstreams {
  readonly servers: ServerList
  /** Holds the client certificate and CA, and pools idle connections. */
  readonly agent: Agent
  readonly limits: RelayLimits
  readonly api: {
    /** Tells the server which API the client addressed. */
    readonly name: 'etcd-v2' | 'fleet-v1'
    /** Only root can connect to the listener. */
    readonly isRootOnly?: boolean
    sendUnavailable(response: ServerResponse, path: string, cause: string): void
  }
}

export interface RelayLimits {
  /** Timeout for the TLS handshake. */
  readonly connectMs: number
  /** Timeout for the response headers. Servers send those of a long poll immediately. */
  readonly headMs: number
}

/** Settles once the response has ended or its connection is gone. Never rejects. */
export async function relay(request: IncomingMessage, response: ServerResponse, upstreams: Upstreams): Promise<void> {
  const failures: string[] = []
  for (const server of upstreams.servers.inOrder()) {
    const outcome = await forwardWithRetry(request, response, server, upstreams)
    if (outcome.ended !== 'failed') return
    upstreams.servers.recordFailure(server)
    failures.push(`${server.host}:${server.port}: ${outcome.error}`)
    if (outcome.sent && !isRetryable(request)) break
  }
  const cause = failures.length === 0 ? 'no API server is known' : failures.join('; ')
  // The unread rest of the body would be parsed as the next request.
  if (!request.complete) response.setHeader('Connection', 'close')
  upstreams.api.sendUnavailable(response, request.url ?? '', cause)
}

/** Retries once, since the server may have closed an idle connection just as it was reused. */
async function forwardWithRetry(
  request: IncomingMessage,
  response: ServerResponse,
  server: ServerAddress,
  upstreams: Upstreams,
): Promise<Outcome> {
  const outcome = await forwardToServer(request, response, server, upstreams)
  const isStale = outcome.ended === 'failed' && outcome.reused && isRetryable(request)
  return isStale ? await forwardToServer(request, response, server, upstreams) : outcome
}

async function forwardToServer(
  request: IncomingMessage,
  response: ServerResponse,
  server: ServerAddress,
  upstreams: Upstreams,
): Promise<Outcome> {
  if (response.destroyed) return { ended: 'client-gone' }
  const attempt = startAttempt(request, server, upstreams)
  response.once('close', attempt.cancel)
  const outcome = await attempt.outcome
  response.off('close', attempt.cancel)
  if (outcome.ended !== 'answered') return outcome
  upstreams.servers.recordSuccess(server)
  await pipeResponse(outcome.response, response)
  return outcome
}

/** Read-only, and without a body that the first attempt has consumed. */
function isRetryable({ method = '', headers }: IncomingMessage): boolean {
  const hasBody = headers['content-length'] !== undefined || headers['transfer-encoding'] !== undefined
  return ['GET', 'HEAD', 'OPTIONS'].includes(method) && !hasBody
}

type Outcome =
  | { readonly ended: 'answered'; readonly response: IncomingMessage }
  | { readonly ended: 'client-gone' }
  | {
      readonly ended: 'failed'
      /** The request may have been executed. */
      readonly sent: boolean
      /** The attempt reused an idle connection. */
      readonly reused: boolean
      readonly error: string
    }

interface Attempt {
  /** Never rejects. */
  readonly outcome: Promise<Outcome>
  /** Cancels the upstream request after the client disconnects. */
  readonly cancel: () => void
}

/** TCP keepalive, probing every second after this idle time, detects a server that lost power during a long poll. */
const KEEP_ALIVE_MS = 10_000

/**
 * Runs one request up to its response headers. The body is sent only once connected, so that it is available for
 * failover.
 */
function startAttempt(request: IncomingMessage, server: ServerAddress, upstreams: Upstreams): Attempt {
  const { limits } = upstreams
  const upstream = openRequest(request, server, upstreams)
  const progress = { sent: false, isAbandoned: false }
  let cancel = destroyAfter(upstream, limits.connectMs, 'timed out connecting')
  onConnected(upstream, () => {
    cancel()
    if (upstream.destroyed) return
    cancel = destroyAfter(upstream, limits.headMs, 'timed out waiting for a response')
    progress.sent = true
    sendBody(request, upstream)
  })
  const outcome = new Promise<Outcome>((resolve) => {
    const fail = (error: string): void => {
      const { sent, isAbandoned } = progress
      resolve(isAbandoned ? { ended: 'client-gone' } : { ended: 'failed', sent, reused: upstream.reusedSocket, error })
    }
    upstream.once('response', (response: IncomingMessage) => resolve({ ended: 'answered', response }))
    upstream.on('error', ({ message }) => fail(message))
    upstream.once('close', () => fail('the connection was closed'))
  }).finally(() => cancel())
  const abandon = (): void => {
    progress.isAbandoned = true
    upstream.destroy()
  }
  return { outcome, cancel: abandon }
}

function openRequest(
  { method, url, rawHeaders }: IncomingMessage,
  { host, port, serverName = isIP(host) ? '' : host }: ServerAddress,
  { agent, api }: Upstreams,
): ClientRequest {
  const own = {
    'x-forwarded-proto': 'http',
    [FORWARDED_API_HEADER]: api.name,
    ...(api.isRootOnly && { [ROOT_CLIENT_HEADER]: 'true' }),
  }
  return open({
    agent,
    host,
    port,
    servername: serverName,
    method,
    path: url,
    setHost: false,
    // Forward the client's Host header: it is the address at which the client can reach this API.
    headers: { host: `${host}:${port}`, ...requestHeaders(rawHeaders), ...own },
  })
}

function destroyAfter(upstream: ClientRequest, timeoutMs: number, why: string): () => void {
  const timer = setTimeout(() => upstream.destroy(new Error(`${why} (${timeoutMs} ms)`)), timeoutMs)
  return () => clearTimeout(timer)
}

function onConnected(upstream: ClientRequest, fn: () => void): void {
  upstream.once('socket', (socket) => {
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    socket.setNoDelay(true)
    if (upstream.reusedSocket || (!socket.connecting && (socket as TLSSocket).getProtocol?.())) fn()
    else socket.once('secureConnect', fn)
  })
}

/** A client that disconnects mid-body abandons the attempt. */
function sendBody(request: IncomingMessage, upstream: ClientRequest): void {
  const { headers } = request
  if (headers['content-length'] === undefined && headers['transfer-encoding'] === undefined) upstream.end()
  else request.pipe(upstream)
}

const NEW_LINE = 10

/** Streams the response with backpressure until it ends or fails. A client disconnect aborts the upstream response. */
function pipeResponse(answer: IncomingMessage, response: ServerResponse): Promise<void> {
  if (response.destroyed) {
    answer.destroy()
    return Promise.resolve()
  }
  response.writeHead(answer.statusCode ?? 502, answer.statusMessage, responseHeaders(answer.rawHeaders))
  // A long poll may send nothing but its headers for minutes.
  response.flushHeaders()
  return new Promise((resolve) => {
    response.once('close', () => {
      if (!answer.complete) answer.destroy()
      resolve()
    })
    endAsEtcd(answer, response)
    answer.pipe(response)
  })
}

/**
 * A watch that breaks between two events ends cleanly, as when etcd shuts down, so that the client retries. Any other
 * broken response must appear broken.
 */
function endAsEtcd(answer: IncomingMessage, response: ServerResponse): void {
  const hasLength = answer.headers['content-length'] !== undefined
  let lastByte = NEW_LINE
  answer.on('data', (chunk: Buffer) => {
    lastByte = chunk.at(-1) ?? lastByte
  })
  answer.once('error', () => {
    if (!hasLength && lastByte === NEW_LINE) response.end()
    else response.destroy()
  })
}

/** Headers that apply to one connection and are not forwarded (RFC 9110 §7.6.1). */
const HOP_BY_HOP: ReadonlySet<string> = new Set([
  ...['connection', 'keep-alive', 'proxy-connection', 'proxy-authenticate', 'proxy-authorization'],
  ...['te', 'trailer', 'transfer-encoding', 'upgrade'],
])
/** Node has already sent "100 Continue". */
const LOCALLY_HANDLED_HEADERS: ReadonlySet<string> = new Set(['expect'])
/** The server would trust these identity headers because of the agent's certificate. */
const RESERVED_HEADERS = /^(?:x-forwarded-|x-flotilla-|x-remote-|impersonate-|forwarded$)/

/** Flat `[name, value, …]`, with the original case. */
type RawHeaders = readonly string[]

export function responseHeaders(raw: RawHeaders): string[] {
  const dropped = hopByHopHeaders(raw)
  return pairs(raw)
    .filter(([name]) => !dropped.has(name.toLowerCase()))
    .flat()
}

/**
 * The headers that the v2 API reads. Others, such as cookies, are dropped if long, since the server limits header size.
 */
const API_HEADERS: ReadonlySet<string> = new Set(['host', 'origin', 'content-type', 'content-length', 'authorization'])
const MAX_UNREAD_CHARS = 1024

/** Repeated headers keep all their values. */
export function requestHeaders(raw: RawHeaders): Record<string, string[]> {
  const dropped = hopByHopHeaders(raw)
  const headers: Record<string, string[]> = Object.create(null)
  for (const [name, value] of pairs(raw)) {
    const lower = name.toLowerCase()
    if (dropped.has(lower) || LOCALLY_HANDLED_HEADERS.has(lower) || RESERVED_HEADERS.test(lower)) continue
    if (!API_HEADERS.has(lower) && value.length > MAX_UNREAD_CHARS) continue
    headers[lower] = [...(headers[lower] ?? []), value]
  }
  return headers
}

/** The standard hop-by-hop headers and those listed in Connection. */
function hopByHopHeaders(raw: RawHeaders): ReadonlySet<string> {
  const named = pairs(raw)
    .filter(([name]) => name.toLowerCase() === 'connection')
    .flatMap(([, value]) => value.split(',').map((token) => token.trim().toLowerCase()))
  // Never drop Content-Length: the body would be parsed as the next message.
  return new Set([...HOP_BY_HOP, ...named.filter((name) => name !== 'content-length' && name !== 'host')])
}

function pairs(raw: RawHeaders): [string, string][] {
  return Array.from({ length: raw.length / 2 }, (_, at) => [raw[at * 2] ?? '', raw[at * 2 + 1] ?? ''])
}

/** etcd's error code for temporary unavailability. With status 503, clients try their next endpoint. */
const RAFT_INTERNAL_ERROR = 300

export function sendUnavailable(response: ServerResponse, path: string, cause: string): void {
  const isHealth = path.startsWith('/health')
  const body = { errorCode: RAFT_INTERNAL_ERROR, message: 'Raft Internal Error', cause, index: 0 }
  if (!isHealth) response.setHeader('X-Etcd-Index', '0')
  if (isHealth) sendText(response, 503, '{"health":"false"}')
  else send(response, 503, 'application/json', `${JSON.stringify(body)}\n`)
}

/** Uses the same error as a server's own listener. */
export function refuseCaller(response: ServerResponse, cause: string): void {
  const body = { errorCode: 110, message: 'The request requires user authentication', cause, index: 0 }
  send(response, 403, 'application/json', `${JSON.stringify(body)}\n`)
}

export function sendNotFound(response: ServerResponse): void {
  response.setHeader('X-Content-Type-Options', 'nosniff')
  sendText(response, 404, '404 page not found\n')
}

function sendText(response: ServerResponse, code: number, text: string): void {
  send(response, code, 'text/plain; charset=utf-8', text)
}

export function send(response: ServerResponse, code: number, type: string, text: string): void {
  response.writeHead(code, { 'Content-Type': type, 'Content-Length': Buffer.byteLength(text) }).end(text)
}
