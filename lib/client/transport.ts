/** HTTP requests to the API server: deadlines, connection reuse, and error responses as `ApiError`. */
import type { Duplex } from 'node:stream'
import { type Dispatcher, request as send } from 'undici'
import { withDeadline, withResponseDeadline } from '../time/deadline.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { ApiError, isAuthenticationFailure, rethrowAsRequestFailure } from './api-error.ts'
import type { Access, Credentials } from './credentials.ts'

export type Query = Readonly<Record<string, string | undefined>>

export interface RequestOptions {
  readonly query?: Query
  readonly body?: unknown
  readonly contentType?: string
  readonly headers?: Readonly<Record<string, string>>
  /** Defaults to that of the transport. */
  readonly accept?: string
  /** Skips parsing a successful response. */
  readonly ignoreBody?: boolean
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
  /** Receives each warning of a successful response. In a command, the default prints it. */
  readonly onWarning?: ((text: string) => void) | undefined
}
export interface StreamOptions extends Pick<RequestOptions, 'query' | 'accept' | 'signal' | 'onWarning'> {
  /** Fails the stream after this long without data; 0 means no limit. */
  readonly silenceMs: number
}
export interface ApiResponse {
  readonly code: number
  readonly value: unknown
  /** The text of the `Warning` headers. */
  readonly warnings: readonly string[]
}
export interface Transport {
  /** Resolves to the response body. */
  request<T>(method: Dispatcher.HttpMethod, path: string, options?: RequestOptions): Promise<T>
  /** Like `request`, with the status code and warnings. */
  exchange(method: Dispatcher.HttpMethod, path: string, options?: RequestOptions): Promise<ApiResponse>
  /** Resolves once the server has accepted a GET. The body is read as the caller iterates. */
  stream(path: string, options: StreamOptions): Promise<AsyncIterable<Uint8Array>>
  /** Opens a connection that speaks another protocol. The caller owns it. */
  upgrade(path: string, protocol: string, signal?: AbortSignal): Promise<Duplex>
}

/** The part of a client that the CLI and the console's page both implement. */
export interface Requests {
  readonly request: Transport['exchange']
}

export interface JsonCodec {
  parse(text: string): unknown
  stringify(value: unknown): string
}

interface TransportOptions {
  readonly silenceMs?: number | undefined
  readonly timeoutMs?: number | undefined
  readonly json?: JsonCodec
  /** Defaults to application/json. */
  readonly accept?: string
}

const LEASE_API = '/apis/coordination.k8s.io/'
const TIMEOUT_MS = 5_000
/** More than two agent heartbeats, so that a one-second server stall does not make every client reconnect. */
const SILENCE_MS = 4_000

/**
 * When a response arrives after `silenceMs` without any, open watches are reconnected. TCP would otherwise retransmit
 * their pending data only after a backoff as long as the outage itself.
 */
export function createTransport(
  credentials: Credentials,
  userAgent: string,
  settings: TransportOptions = {},
): Transport {
  const { silenceMs = scaledTimeout(SILENCE_MS), timeoutMs = scaledTimeout(TIMEOUT_MS), json = JSON } = settings
  const silence = createOutageDetector(silenceMs, credentials.reconnect)
  const urlOf = (path: string, { query }: RequestOptions) => `${credentials.server}${path}${queryString(query)}`
  const describe = (
    access: Access,
    method: Dispatcher.HttpMethod,
    { body, headers, accept = settings.accept ?? 'application/json', contentType = 'application/json' }: RequestOptions,
  ) => ({
    method,
    headers: {
      ...headers,
      ...access.headers,
      accept,
      'user-agent': userAgent,
      ...(body !== undefined && { 'content-type': contentType }),
    },
    body: body === undefined ? null : json.stringify(body),
    // Otherwise undici closes the connection after a DELETE with a body, which costs a TLS handshake.
    reset: false,
  })
  const attempt = retryWithFreshCredentials(credentials, async (access, method, path, options, signal) => {
    const { dispatcher } = access
    try {
      const response = await sendBuffered(dispatcher, urlOf(path, options), describe(access, method, options), signal)
      silence.answered()
      if (response.statusCode === 401) credentials.invalidate()
      // A server that has lost its store responds with 503.
      if (response.statusCode === 503) credentials.reportTimeout(dispatcher)
      if (response.statusCode >= 300) throw apiErrorOf(response)
      const value = options.ignoreBody ? undefined : parseBody(response.text, json)
      const warnings = parseWarnings(response.headers.warning)
      for (const warning of warnings) options.onWarning?.(warning)
      return { code: response.statusCode, value, warnings }
    } catch (error) {
      if (signal.aborted && !options.signal?.aborted) credentials.reportTimeout(dispatcher)
      throw error
    }
  })
  const exchange: Transport['exchange'] = (method, path, options = {}) =>
    withResponseDeadline(options.signal, options.timeoutMs ?? timeoutMs, async (signal) => {
      try {
        return await attempt(method, path, options, signal)
      } catch (error) {
        if (signal.aborted && !options.signal?.aborted) silence.missed()
        if (error instanceof ApiError || signal.aborted) throw error
        // The server may close an idle connection just as it is reused; a GET is safe to retry.
        if (method === 'GET' && isClosedSocket(error)) return await attempt(method, path, options, signal)
        throw new Error(`${method} ${path}: ${messageOf(error)}`, { cause: error })
      }
    }).catch(rethrowAsRequestFailure)
  return {
    exchange,
    request: async <T>(...call: Parameters<Transport['exchange']>) => (await exchange(...call)).value as T,
    stream: async (path, options) => {
      const limits = { signal: options.signal, bodyTimeout: options.silenceMs, headersTimeout: timeoutMs }
      const access = await credentials.watchAccess()
      const { dispatcher } = access
      const response = await send(urlOf(path, options), { ...describe(access, 'GET', options), ...limits, dispatcher })
      if (response.statusCode >= 300) throw await readApiError(response)
      for (const warning of parseWarnings(response.headers.warning)) options.onWarning?.(warning)
      return response.body
    },
    upgrade: (path, protocol, signal) =>
      withDeadline(signal, 2 * timeoutMs, (stop) => sendUpgrade(credentials, path, protocol, stop)),
  }
}

async function sendUpgrade(credentials: Credentials, path: string, upgrade: string, signal: AbortSignal) {
  const { dispatcher, headers } = await credentials.watchAccess()
  const response = await sendBuffered(
    dispatcher,
    credentials.server + path,
    { method: 'GET', headers, upgrade },
    signal,
  )
  if (response.socket === undefined) throw apiErrorOf(response)
  return response.socket
}

type Attempt = [method: Dispatcher.HttpMethod, path: string, options: RequestOptions, signal: AbortSignal]

/** Certificate files are reread only periodically, so after an authentication or TLS failure, reread them and retry. */
function retryWithFreshCredentials(
  credentials: Credentials,
  attempt: (access: Access, ...call: Attempt) => Promise<ApiResponse>,
) {
  const accessFor = (path: string) => (path.startsWith(LEASE_API) ? credentials.leaseAccess() : credentials.access())
  return async (...call: Attempt): Promise<ApiResponse> => {
    const [, path] = call
    const access = await accessFor(path)
    try {
      return await attempt(access, ...call)
    } catch (error) {
      if (!isAuthenticationFailure(error)) throw error
      credentials.invalidate()
      const newest = await accessFor(path)
      if (newest.dispatcher === access.dispatcher) throw error
      return await attempt(newest, ...call)
    }
  }
}

/** Calls `onEnd` on the first response after `longMs` in which requests timed out and none was answered. */
function createOutageDetector(longMs: number, onEnd: () => void) {
  let lastResponseMs = performance.now()
  let hasFailed = false
  return {
    missed: (): void => {
      hasFailed = true
    },
    answered: (): void => {
      const nowMs = performance.now()
      const isOutageOver = hasFailed && nowMs - lastResponseMs >= longMs
      lastResponseMs = nowMs
      hasFailed = false
      if (isOutageOver) onEnd()
    },
  }
}

export async function readApiError({ statusCode, headers, body }: Dispatcher.ResponseData): Promise<ApiError> {
  return apiErrorOf({ statusCode, headers, text: await body.text() })
}

function apiErrorOf({ statusCode, headers, text }: BufferedResponse): ApiError {
  const retryAfter = Number(headers['retry-after'])
  return new ApiError(statusCode, parseBody(text, JSON), retryAfter > 0 ? retryAfter * 1_000 : undefined)
}

function parseBody(text: string, json: JsonCodec): unknown {
  try {
    return json.parse(text)
  } catch {
    // Plain text, or a proxy's error page.
    return { message: text.slice(0, 1_000) }
  }
}

function parseWarnings(header: string | string[] | undefined): string[] {
  if (header === undefined) return []
  return [...String(header).matchAll(/299 \S+ "((?:[^"\\]|\\.)*)"/g)].map(([, text = '']) =>
    text.replace(/\\(.)/g, '$1'),
  )
}

function isClosedSocket(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: unknown }
  return code === 'UND_ERR_SOCKET' || code === 'ECONNRESET' || code === 'EPIPE'
}

function messageOf(error: unknown): string {
  const { message, code } = (error ?? {}) as { message?: unknown; code?: unknown }
  return String(message || code || error)
}

export function queryString(query: Query = {}): string {
  const parts = Object.entries(query).flatMap(([key, value]) =>
    value === undefined ? [] : [`${key}=${encodeURIComponent(value)}`],
  )
  return parts.length === 0 ? '' : `?${parts.join('&')}`
}

interface BufferedResponse {
  readonly statusCode: number
  readonly headers: Dispatcher.ResponseData['headers']
  readonly text: string
  /** The connection, if the server has accepted an upgrade. */
  readonly socket?: Duplex
}

/**
 * One HTTP request whose response is read into memory. undici's `request` wraps every response in a stream, which costs
 * a busy controller more than the rest of the request. The dispatcher limits the size of the response. If `signal`
 * aborts while the request waits for a connection, it is never sent, but the promise rejects only once it has one.
 */
function sendBuffered(
  dispatcher: Dispatcher,
  url: string,
  options: Omit<Dispatcher.DispatchOptions, 'origin' | 'path'>,
  signal: AbortSignal,
): Promise<BufferedResponse> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const { origin, pathname, search } = new URL(url)
    const chunks: Buffer[] = []
    let head: Omit<BufferedResponse, 'text'> = { statusCode: 0, headers: {} }
    let started: Dispatcher.DispatchController | undefined
    const abort = () => started?.abort(signal.reason)
    signal.addEventListener('abort', abort)
    dispatcher.dispatch(
      { origin, path: pathname + search, ...options },
      {
        onRequestStart: (controller) => {
          started = controller
          if (signal.aborted) abort()
        },
        onRequestUpgrade: (_, statusCode, headers, socket) => {
          signal.removeEventListener('abort', abort)
          resolve({ statusCode, headers, text: '', socket })
        },
        onResponseStart: (_, statusCode, headers) => {
          head = { statusCode, headers }
        },
        onResponseData: (_, chunk) => void chunks.push(chunk),
        onResponseEnd: () => {
          signal.removeEventListener('abort', abort)
          const bytes = (chunks.length === 1 && chunks[0]) || Buffer.concat(chunks)
          resolve({ statusCode: head.statusCode, headers: head.headers, text: bytes.toString() })
        },
        onResponseError: (_, error) => {
          signal.removeEventListener('abort', abort)
          reject(error)
        },
      },
    )
  })
}
