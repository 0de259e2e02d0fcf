/** A connection to the CA. Adds timeouts, a CA bundle, nonce reuse and retries to acme-client's transport. */
import { Agent } from 'node:https'
import acme from 'acme-client'
import { retry } from '../../lib/async/retry.ts'
import type { Settings } from '../../lib/domain/acme/settings.ts'
import { parseRetryAfter } from '../../lib/http/retry-after.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { describeProblem, type Problem, RefusedError, TransientError } from './errors.ts'
import { RetryAfterError } from './retry-after.ts'

// The library's interceptors retry with timers that cannot be canceled, and replace network errors with a TypeError.
acme.axios.interceptors.request.clear()
acme.axios.interceptors.response.clear()

const REQUEST_TIMEOUT_MS = 30_000
const MAX_RESPONSE_BYTES = 1024 * 1024
const RETRY_DELAYS_MS = [500, 1_000, 2_000, 4_000]
/** A longer Retry-After ends the attempt instead of occupying a worker. */
export const MAX_WAIT_MS = 60_000
const TRANSIENT_CODES = ['ECONNRESET', 'ECONNREFUSED', 'EPIPE', 'ETIMEDOUT', 'EAI_AGAIN', 'ERR_BAD_RESPONSE']

export interface Connection {
  readonly settings: Settings
  readonly accountKey: string
  readonly accountUrl?: string
  readonly externalAccountBinding?: { readonly kid: string; readonly hmacKey: string }
  readonly signal: AbortSignal
}

interface Response {
  readonly status: number
  readonly headers: Readonly<Record<string, string | undefined>>
  readonly data?: Problem
}

/** The library's HTTP client. It sends everything through `request`, and passes `options` to axios. */
interface Transport {
  request(url: string, method: string, options?: object): Promise<Response>
  getNonce(): Promise<string>
  getDirectory(): Promise<{ readonly renewalInfo?: string }>
}

/** Send one request at a time, so that each can use the nonce of the previous response. */
export interface Session extends Disposable {
  readonly client: acme.Client
  readonly transport: Transport
  /** The Retry-After time of the last response. */
  retryAtMs(): number | undefined
  /** Repeats `step` after a transient error or a short Retry-After. The CA may have executed the failed request. */
  retry<T>(step: () => Promise<T>): Promise<T>
}

export function openSession({ settings, signal, ...account }: Connection): Session {
  const client = new acme.Client({ directoryUrl: settings.directory, ...account })
  const httpsAgent = new Agent({ keepAlive: true, ...(settings.caBundle && { ca: settings.caBundle }) })
  const limits = { httpsAgent, proxy: false, maxRedirects: 0, maxContentLength: MAX_RESPONSE_BYTES }
  const transport = (client as unknown as { readonly http: Transport }).http
  const [send, requestNonce] = [transport.request.bind(transport), transport.getNonce.bind(transport)]
  let retryAtMs: number | undefined
  let nonce: string | undefined
  transport.getNonce = async () => nonce ?? (await requestNonce())
  transport.request = async (url, method, options) => {
    if (new URL(url).protocol !== 'https:') throw new Error(`the CA referred to ${url}, which is not an https:// URL`)
    nonce = undefined
    const response = await withDeadline(signal, REQUEST_TIMEOUT_MS, (each) =>
      send(url, method, { ...options, ...limits, signal: each }),
    ).catch((cause: NodeJS.ErrnoException) => {
      const isTransient = cause instanceof DeadlineError || TRANSIENT_CODES.includes(cause.code ?? '')
      const message = `cannot reach the CA at ${new URL(url).origin}: ${cause.message || cause.code}`
      throw new (isTransient ? TransientError : Error)(message, { cause })
    })
    const { status, headers, data } = response
    nonce = headers['replay-nonce']
    retryAtMs = parseRetryAfter(headers['retry-after'], Date.now())
    // The library retries a rejected nonce.
    if (status < 400 || data?.type === 'urn:ietf:params:acme:error:badNonce') return response
    const message = `the CA returned HTTP ${status}${data?.detail ? `: ${describeProblem(data)}` : ''}`
    // A limit on an order may concern only its hosts, and must not delay other certificates.
    const isAccountWide = status === 503 || account.accountUrl === undefined || method !== 'post'
    if (retryAtMs !== undefined) throw new RetryAfterError(message, retryAtMs, isAccountWide)
    throw status >= 500 || status === 429 ? new TransientError(message) : new RefusedError(message)
  }
  return {
    client,
    transport,
    retryAtMs: () => retryAtMs,
    retry: (step) => retryStep(step, signal),
    [Symbol.dispose]: () => httpsAgent.destroy(),
  }
}

function retryStep<T>(step: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const requestedDelayMs = (error: unknown): number =>
    error instanceof RetryAfterError ? error.retryAtMs - Date.now() : 0
  return retry(step, {
    attempts: RETRY_DELAYS_MS.length + 1,
    isRetryable: (error) => error instanceof TransientError && requestedDelayMs(error) <= MAX_WAIT_MS,
    delayMs: (attempt, error) => Math.max(RETRY_DELAYS_MS[attempt - 1] ?? 0, requestedDelayMs(error)),
    signal,
  })
}
