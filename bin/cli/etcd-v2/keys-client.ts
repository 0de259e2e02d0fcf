/**
 * The subset of the etcd v2 API that locks, elections and discovery need. Follows etcd's "v2 API" and "v2 error code"
 * documents, checked against etcd 2.3.8 and 3.4.23.
 *
 * Each call goes to one server; after a failure, the next call goes to the next server. Retrying is left to callers,
 * which know whether a write is idempotent.
 */
import { existsSync } from 'node:fs'
// biome-ignore lint/style/noRestrictedImports: failover during a long poll needs a separate connect timeout
import { Agent, type Dispatcher, request } from 'undici'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Endpoint } from './endpoints.ts'

export interface KeyNode {
  readonly key: string
  readonly value?: string
  readonly dir?: boolean
  /** Seconds left, rounded up; absent without a TTL, and in the last moment of one. */
  readonly ttl?: number
  /** RFC 3339, by the server's clock; absent without a TTL. */
  readonly expiration?: string
  readonly createdIndex: number
  readonly modifiedIndex: number
}

export interface KeysResponse {
  readonly action: string
  readonly node: KeyNode
  /** The X-Etcd-Index of the response. */
  readonly etcdIndex: number
}

export interface Call {
  readonly signal: AbortSignal
  readonly timeoutMs: number
}

/** Every call rejects with KeysError (refused), UnavailableError (no answer in time, or 5xx), or the signal's reason. */
export interface KeysClient {
  /** PUT with prevExist=false; error 105 if the key exists. Without `ttlSeconds` the key never expires. */
  create(key: string, value: string, call: Call & { readonly ttlSeconds?: number }): Promise<KeysResponse>
  /** Resets the TTL if the key still has `value`, else error 100 or 101. Idempotent, and wakes no watcher. */
  refresh(key: string, value: string, call: Call & { readonly ttlSeconds: number }): Promise<KeysResponse>
  /** A quorum read. */
  get(key: string, call: Call): Promise<KeysResponse>
  /** compareAndDelete: 101 where the key was changed after `modifiedIndex`. */
  deleteAt(key: string, modifiedIndex: number, call: Call): Promise<KeysResponse>
  /** The key's first event at or after `index`; undefined if the server closed the watch. Error 401: index too old. */
  nextEvent(key: string, index: number, call: Call): Promise<KeysResponse | undefined>
  close(): Promise<void>
}

const CONNECT_TIMEOUT_MS = 3_000
const MAX_ANSWER_BYTES = 16 * 1024 * 1024

interface KeysRequest {
  readonly method: Dispatcher.HttpMethod
  readonly path: string
  readonly query?: Readonly<Record<string, string>>
  readonly form?: Readonly<Record<string, string>>
}

/** `endpoints` are in order of preference. Throws if there are none. */
export function createKeysClient(endpoints: readonly Endpoint[]): KeysClient {
  const [first] = endpoints
  if (first === undefined) throw new Error('no etcd v2 endpoint was specified')
  const agent = createAgent()
  let socketAgent: Agent | undefined
  const send = async (
    endpoint: Endpoint,
    sent: KeysRequest,
    signal: AbortSignal,
  ): Promise<KeysResponse | undefined> => {
    const { rootSocket } = endpoint
    try {
      return await exchange(agent, endpoint, sent, signal)
    } catch (refusal) {
      if (rootSocket === undefined || !(refusal instanceof DeniedError)) throw refusal
      // The socket is also missing while the agent restarts, so this failure is not final.
      if (!existsSync(rootSocket))
        throw new UnavailableError(rootSocket, `is not served by an agent: ${refusal.message}`)
      socketAgent ??= createAgent(rootSocket)
      return exchange(socketAgent, endpoint, sent, signal)
    }
  }
  let preferred = 0
  const call = async (sent: KeysRequest, { signal, timeoutMs }: Call): Promise<KeysResponse | undefined> => {
    const endpoint = endpoints[preferred % endpoints.length] ?? first
    try {
      return await withDeadline(signal, timeoutMs, (limit) => send(endpoint, sent, limit))
    } catch (error) {
      if (error instanceof KeysError || signal.aborted) throw error
      preferred += 1
      throw error instanceof UnavailableError ? error : unavailable(endpoint, error)
    }
  }
  const must = async (sent: KeysRequest, how: Call): Promise<KeysResponse> => {
    const answer = await call(sent, how)
    if (answer === undefined) throw new UnavailableError(sent.path, 'returned an empty response')
    return answer
  }
  const put = (key: string, query: KeysRequest['query'], form: Record<string, string>, how: Call) =>
    must({ method: 'PUT', path: pathOf(key), ...(query && { query }), form }, how)
  return {
    create: (key, value, { ttlSeconds, ...how }) =>
      put(key, { prevExist: 'false' }, { value, ...(ttlSeconds && { ttl: String(ttlSeconds) }) }, how),
    refresh: (key, value, { ttlSeconds, ...how }) =>
      put(key, { prevExist: 'true', prevValue: value }, { refresh: 'true', ttl: String(ttlSeconds) }, how),
    get: (key, how) => must({ method: 'GET', path: pathOf(key), query: { quorum: 'true' } }, how),
    deleteAt: (key, modifiedIndex, how) =>
      must({ method: 'DELETE', path: pathOf(key), query: { prevIndex: String(modifiedIndex) } }, how),
    nextEvent: (key, index, how) =>
      call({ method: 'GET', path: pathOf(key), query: { wait: 'true', waitIndex: String(index) } }, how),
    close: async () => {
      await Promise.all([agent.destroy(), socketAgent?.destroy()])
    },
  }
}

function createAgent(socketPath?: string): Agent {
  return new Agent({
    connect: { timeout: scaledTimeout(CONNECT_TIMEOUT_MS), ...(socketPath && { socketPath }) },
    // Watches are long and idle, so each call has its own deadline instead.
    headersTimeout: 0,
    bodyTimeout: 0,
    maxResponseSize: MAX_ANSWER_BYTES,
  })
}

/** `/locks/backup` to the path below an endpoint. */
export function pathOf(key: string): string {
  const segments = key.split('/').filter((segment) => segment !== '')
  return `/v2/keys/${segments.map(encodeURIComponent).join('/')}`
}

async function exchange(
  agent: Agent,
  { url, authorization }: Endpoint,
  { method, path, query, form }: KeysRequest,
  signal: AbortSignal,
): Promise<KeysResponse | undefined> {
  const search = query === undefined ? '' : `?${new URLSearchParams(query)}`
  const response = await request(`${url}${path}${search}`, {
    dispatcher: agent,
    method,
    signal,
    headers: {
      ...(authorization !== undefined && { authorization }),
      ...(form && { 'content-type': 'application/x-www-form-urlencoded' }),
    },
    body: form ? new URLSearchParams(form).toString() : null,
  })
  const text = await response.body.text()
  if (response.statusCode === 200 && text.trim() === '') return undefined
  return read(url, response.statusCode, text, Number(response.headers['x-etcd-index']))
}

function read(url: string, status: number, text: string, etcdIndex: number): KeysResponse {
  const body = tryParseObject(text)
  if (body?.node !== undefined && status < 300) return { ...(body as unknown as KeysResponse), etcdIndex }
  if (status >= 500) throw new UnavailableError(url, `is unavailable: ${body?.message ?? `HTTP ${status}`}`)
  if (status === 403 && body?.errorCode === ETCD_ERROR_CODES.unauthorized)
    throw new DeniedError(body as unknown as ErrorBody)
  if (typeof body?.errorCode === 'number') throw new KeysError(body as unknown as ErrorBody)
  throw new Error(`${url} does not serve the etcd v2 API (HTTP ${status}); etcd 3 needs --enable-v2`)
}

function unavailable({ url }: Endpoint, error: unknown): Error {
  if (error instanceof DeadlineError) return new UnavailableError(url, `gave ${error.message}`, error)
  const { code, message } = (error ?? {}) as { code?: unknown; message?: unknown }
  if (typeof code !== 'string' && error instanceof Error) return error
  return new UnavailableError(url, `does not answer: ${String(code ?? message)}`, error)
}

/** Codes of etcd's v2 API, as its error bodies carry them. */
export const ETCD_ERROR_CODES = {
  keyNotFound: 100,
  compareFailed: 101,
  notAFile: 102,
  alreadyExists: 105,
  unauthorized: 110,
  watcherCleared: 400,
  eventIndexCleared: 401,
} as const

/** An etcd v2 error response. Server-side failures are `UnavailableError` instead. */
export class KeysError extends Error {
  readonly code: number
  readonly index: number

  constructor({ errorCode, message, cause, index }: ErrorBody) {
    super(cause ? `${message} (${cause})` : message)
    this.name = 'KeysError'
    this.code = errorCode
    this.index = index
  }
}

/** The listener refuses the client. In contrast, etcd's own authentication responds with 401. */
class DeniedError extends KeysError {}

interface ErrorBody {
  readonly errorCode: number
  readonly message: string
  readonly cause?: string
  readonly index: number
}

/** The server was unreachable or unavailable. A write may still have been applied. */
export class UnavailableError extends Error {
  constructor(endpoint: string, why: string, cause?: unknown) {
    super(`${endpoint} ${why}`, { cause })
    this.name = 'UnavailableError'
  }
}

export function isKeysError(error: unknown, ...codes: readonly number[]): error is KeysError {
  return error instanceof KeysError && codes.includes(error.code)
}
