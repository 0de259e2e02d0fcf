/**
 * The TLS server: client timeouts, and the conversion of every error, including malformed HTTP, to a Status. Unexpected
 * errors are logged and hidden from the client.
 */
import { METHODS } from 'node:http'
import type { ServerOptions } from 'node:https'
import { Server } from 'node:net'
import type { Duplex } from 'node:stream'
import fastify, { type FastifyInstance, type FastifyReply } from 'fastify'
import type { Logger } from 'pino'
import { splitUrl, withoutQuery } from '../../../lib/http/query.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import {
  badRequest,
  internal,
  type Status,
  StatusError,
  toStoreStatusError,
  unsupportedMediaType,
} from '../../registry/errors.ts'
import { ACCEPTED } from '../body.ts'
import type { RequestRecorder } from '../filters/request-recorder.ts'
import { CACHE_CONTROL, JSON_TYPE, sendStatus } from '../reply.ts'
import { trimTrailingSlashes } from '../request.ts'

export interface TlsServerOptions {
  readonly tls: KeyPair & { readonly ca: string }
  readonly log: Logger
}

/** Timeouts that protect the server from slow or dead clients. */
export interface Limits {
  readonly handshakeMs: number
  readonly headersMs: number
  readonly requestMs: number
  /** How often `headersMs` and `requestMs` are checked. */
  readonly checkEveryMs: number
  readonly idleMs: number
  /** Time for connected clients to send a last request during shutdown. */
  readonly drainMs: number
  /** Time for responses to finish during shutdown. */
  readonly shutdownGraceMs: number
}

export const LIMITS: Limits = {
  handshakeMs: 10_000,
  headersMs: 10_000,
  requestMs: 60_000,
  checkEveryMs: 5_000,
  idleMs: 75_000,
  drainMs: 250,
  shutdownGraceMs: 2_000,
}

/** Disconnects and TLS failures get no response and are not logged as errors. */
const DISCONNECTED = /^(?:ECONNRESET|EPIPE|ETIMEDOUT|EHOSTUNREACH)$/
const TLS_FAILED = /^(?:ERR_TLS_HANDSHAKE_TIMEOUT|ERR_SSL_.*)$/

/** The client disconnected in the middle of a request. */
const HUNG_UP = 'HPE_INVALID_EOF_STATE'

const MAX_HEADER_BYTES = 64 * 1024
/** Detects peers that disappear without closing the connection. */
const TCP_KEEP_ALIVE_MS = 30_000

export function createTlsServer(
  { tls, log }: TlsServerOptions,
  limits: Limits,
  recorder: Pick<RequestRecorder, 'recordClosedConnection'>,
): FastifyInstance {
  const https: ServerOptions = {
    key: tls.key,
    cert: tls.certificate,
    ca: tls.ca,
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: scaledTimeout(limits.handshakeMs),
    maxHeaderSize: MAX_HEADER_BYTES,
    headersTimeout: Math.min(scaledTimeout(limits.headersMs), limits.requestMs),
    connectionsCheckingInterval: limits.checkEveryMs,
    keepAlive: true,
    keepAliveInitialDelay: TCP_KEEP_ALIVE_MS,
  }
  const app = fastify({
    https,
    forceCloseConnections: true,
    return503OnClosing: false,
    requestTimeout: limits.requestMs,
    keepAliveTimeout: limits.idleMs,
    clientErrorHandler: (error, socket) => {
      const { code: name = '' } = error as NodeJS.ErrnoException
      if (!DISCONNECTED.test(name) && !TLS_FAILED.test(name)) {
        const status = endWithFailure(socket, error, log)
        if (status && name !== HUNG_UP)
          recorder.recordClosedConnection(socket, { code: status.code, why: status.message ?? name })
        return
      }
      if (TLS_FAILED.test(name))
        recorder.recordClosedConnection(socket, { code: undefined, why: `TLS handshake failed: ${name}` })
      socket.destroy()
    },
    frameworkErrors: (error, _request, reply) => void sendFailure(reply as unknown as FastifyReply, error, log),
    rewriteUrl: ({ url = '/' }) => toRoutingPath(url),
    exposeHeadRoutes: false,
    // Handlers limit the length of names. Escaping can triple a path.
    routerOptions: { maxParamLength: 3 * MAX_HEADER_BYTES },
  }) as unknown as FastifyInstance
  for (const method of METHODS) if (!app.supportedMethods.includes(method)) app.addHttpMethod(method)
  // By default Node.js drops headers after the first 2,000, which could include `Impersonate-User`. MAX_HEADER_BYTES
  // still applies.
  app.server.maxHeadersCount = 0
  return app
}

/**
 * Refuses new connections, and resolves when the open ones have closed, or after `drainMs`. A refused client can use
 * another server, but one whose connection is reset cannot know whether its write was applied.
 */
export function drainConnections(server: Server, drainMs: number): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, drainMs)
    // The HTTP server's own method would also close the connections that are between two requests.
    Server.prototype.close.call(server, () => {
      clearTimeout(timer)
      resolve()
    })
  })
}

/**
 * Returns the path for the router, which must match exactly the path that is authorized. The router would otherwise
 * decode `/%6detrics` to `/metrics`, drop a fragment, and strip the host from an absolute URL.
 */
function toRoutingPath(url: string): string {
  const path = trimTrailingSlashes(splitUrl(url).path)
  if (path.startsWith('/') && !/[%#]/.test(path)) return path
  try {
    decodeURI(path)
  } catch {
    return url // the router rejects it with 400
  }
  return (path.startsWith('/') ? path : `/${path}`).replace(/[%#]/g, encodeURIComponent)
}

/** Sends the error as a Status. If the response has started, closes the connection to mark it as incomplete. */
export function sendFailure(reply: FastifyReply, error: unknown, log: Logger): Status {
  const { method = '', url = '' } = reply.raw.req
  const status = statusOf(log, error, { method, url })
  if (reply.sent || reply.raw.headersSent) reply.raw.destroy()
  else {
    // After a body error fastify would close the connection, and a client that is still sending would miss the response.
    reply.removeHeader('connection')
    sendStatus(reply, status)
  }
  return status
}

function statusOf(log: Logger, error: unknown, about?: { readonly method: string; readonly url: string }): Status {
  if (error instanceof StatusError) return error.status
  const refusal = toStoreStatusError(error)
  if (refusal) return refusal.status
  const { code, statusCode } = (error ?? {}) as { code?: string; statusCode?: number }
  if (code === 'FST_ERR_CTP_INVALID_MEDIA_TYPE') return unsupportedMediaType(ACCEPTED).status
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT' || code === 'HPE_HEADER_OVERFLOW' || code?.startsWith('HPE_'))
    return brokenRequest(code)
  if (code?.startsWith('FST_ERR_') && statusCode !== undefined && statusCode < 500)
    return badRequest(error instanceof Error ? error.message : 'bad request').status
  log.error({ err: error, ...about, ...(about && { url: withoutQuery(about.url) }) }, 'request failed')
  return internal().status
}

/** Converts an error of the Node.js HTTP parser. */
function brokenRequest(code: string): Status {
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    return new StatusError(408, 'Timeout', 'the request did not arrive in time').status
  if (code === 'HPE_HEADER_OVERFLOW')
    return new StatusError(431, 'RequestHeaderFieldsTooLarge', 'the request headers are too large').status
  return badRequest(`malformed HTTP request: ${code}`).status
}

const LINGER_MS = 2_000

/** Sends the error as a Status on a raw socket and closes it. */
export function endWithFailure(socket: Duplex, error: unknown, log: Logger): Status | undefined {
  if (socket.writableEnded) return undefined // an error was already sent
  const status = statusOf(log, error)
  if (!socket.writable) {
    socket.destroy()
    return status
  }
  const body = JSON.stringify(status)
  const head = [
    `HTTP/1.1 ${status.code ?? 500} ${status.reason ?? 'Error'}`,
    `content-type: ${JSON_TYPE}`,
    `cache-control: ${CACHE_CONTROL}`,
    'connection: close',
    `content-length: ${Buffer.byteLength(body)}`,
  ]
  socket.end(`${head.join('\r\n')}\r\n\r\n${body}`)
  // Unread input would make the kernel reset the connection and discard the response.
  socket.resume()
  const late = setTimeout(() => socket.destroy(), LINGER_MS)
  socket.once('close', () => clearTimeout(late))
  return status
}
