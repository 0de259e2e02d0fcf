/**
 * Outbound HTTP with a deadline and a size limit. It is built on node:http, because `fetch` accepts no CA, connection
 * pool or Unix socket, and loads a second HTTP client into the process.
 */
import {
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  request as plainRequest,
} from 'node:http'
import { type RequestOptions, request as tlsRequest } from 'node:https'
import { pipeline, type Readable } from 'node:stream'
import { createBrotliDecompress, createUnzip } from 'node:zlib'
import { retry } from '../async/retry.ts'
import { withDeadline } from '../time/deadline.ts'
import { readResponseBody, readTruncatedText } from './response-body.ts'

export interface HttpOptions {
  readonly method?: string
  readonly headers?: OutgoingHttpHeaders
  readonly body?: string | undefined
  /** Covers the connection, redirects and the response handler. It is not scaled by the lease. */
  readonly timeoutMs: number
  /** Defaults to the process's connection pool and the public CAs. An agent sets others; `false` disables pooling. */
  readonly connection?: Pick<RequestOptions, 'agent' | 'rejectUnauthorized' | 'socketPath'>
  /** By default, a redirect is a response like any other. As in `fetch`, no URL may then contain credentials. */
  readonly followRedirects?: boolean
  /** Accepts a compressed body. Size limits apply to the decompressed bytes. */
  readonly decompress?: boolean
  /** Repeats the request if the server had just closed its pooled connection. The server may receive it twice. */
  readonly retryStaleConnection?: boolean
  readonly signal?: AbortSignal
}

/** The body can be read once, and only until the response handler returns. */
export interface HttpResponse {
  readonly status: number
  /** Whether the status is 2xx. */
  readonly ok: boolean
  readonly headers: IncomingHttpHeaders
  /** Rejects as soon as the body exceeds `maxBytes`. */
  read(maxBytes: number, tooLarge?: () => Error): Promise<Buffer>
  /** Ignores everything after `maxBytes`. */
  readTruncatedText(maxBytes: number): Promise<string>
}

/** The defaults of Node.js's `fetch`. Some public web servers refuse a request without them. */
export const WEB_HEADERS = { accept: '*/*', 'user-agent': 'node' } as const

/** Omits deflate, which some servers send without its zlib header. */
const ACCEPTED_ENCODINGS = 'gzip, br'
const MAX_REDIRECTS = 20
const REDIRECT_STATUSES: ReadonlySet<number | undefined> = new Set([301, 302, 303, 307, 308])
const SAME_ORIGIN_HEADERS: ReadonlySet<string> = new Set(['authorization', 'proxy-authorization', 'cookie', 'host'])
const STALE_CONNECTION_CODES: ReadonlySet<string | undefined> = new Set(['ECONNRESET', 'EPIPE'])

/**
 * Passes the response to `handle`, whatever its status, and then discards any unread body. A user and password in the
 * URL become basic authentication. Rejects with `DeadlineError`, the signal's reason, a network error or the handler's.
 */
export function httpRequest<T>(
  url: string | URL,
  options: HttpOptions,
  handle: (response: HttpResponse) => T | Promise<T>,
): Promise<T> {
  return withDeadline(options.signal, options.timeoutMs, async (signal) => {
    const open = options.followRedirects ? sendFollowingRedirects : send
    const incoming = await open(new URL(url), { ...options, signal })
    const status = incoming.statusCode ?? 0
    const body = options.decompress ? decompress(incoming) : incoming
    try {
      return await handle({
        status,
        ok: status >= 200 && status < 300,
        headers: incoming.headers,
        read: (maxBytes, tooLarge) => readResponseBody(body, maxBytes, tooLarge),
        readTruncatedText: (maxBytes) => readTruncatedText(body, maxBytes),
      })
    } finally {
      body.destroy()
    }
  })
}

/** Resolves when the response headers have arrived. */
function send(url: URL, options: HttpOptions): Promise<IncomingMessage> {
  const { method, body, connection, retryStaleConnection = false, signal } = options
  const headers = { ...(options.decompress && { 'accept-encoding': ACCEPTED_ENCODINGS }), ...options.headers }
  const request = url.protocol === 'https:' ? tlsRequest : plainRequest
  let outgoing: ClientRequest | undefined
  const sendOnce = (): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      outgoing = request(url, { ...connection, method, headers, signal }, resolve)
      outgoing.on('error', reject).end(body)
    })
  const isStale = (error: unknown): boolean =>
    outgoing?.reusedSocket === true && STALE_CONNECTION_CODES.has((error as NodeJS.ErrnoException).code)
  return retryStaleConnection ? retry(sendOnce, { isRetryable: isStale, signal }) : sendOnce()
}

/** Repeats the request at each new location, as a GET after a 303. Credentials never reach another origin. */
async function sendFollowingRedirects(url: URL, options: HttpOptions, redirects = 0): Promise<IncomingMessage> {
  if (url.username || url.password) throw new Error('a URL that includes credentials is not supported')
  const incoming = await send(url, options)
  const { location } = incoming.headers
  if (!REDIRECT_STATUSES.has(incoming.statusCode) || location === undefined) return incoming
  incoming.destroy()
  if (redirects === MAX_REDIRECTS) throw new Error('redirect count exceeded')
  // Node.js decodes headers as Latin-1, but servers send unescaped paths as UTF-8.
  const target = new URL(Buffer.from(location, 'latin1').toString(), url)
  const headers = { ...options.headers }
  if (target.origin !== url.origin) {
    for (const name of Object.keys(headers)) if (SAME_ORIGIN_HEADERS.has(name.toLowerCase())) delete headers[name]
  }
  const asGet = incoming.statusCode === 303 ? { method: 'GET', body: undefined } : {}
  return await sendFollowingRedirects(target, { ...options, ...asGet, headers }, redirects + 1)
}

function decompress(incoming: IncomingMessage): Readable {
  const encoding = incoming.headers['content-encoding']?.toLowerCase() ?? ''
  const isEmpty = incoming.statusCode === 204 || incoming.headers['content-length'] === '0'
  if (isEmpty || !['gzip', 'x-gzip', 'deflate', 'br'].includes(encoding)) return incoming
  const decoder = encoding === 'br' ? createBrotliDecompress() : createUnzip()
  return pipeline(incoming, decoder, () => {}) // the reader of the body receives any error
}
