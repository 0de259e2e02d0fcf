/** Orders a certificate with acme-client. Imported on the first order, because the library is large. */
import { Agent } from 'node:https'
import acme from 'acme-client'
import { generatePrivateKey, type KeyPair, keyMatchesCertificate } from '../../lib/pki/certificates.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { parseRetryAfter, RetryAfterError } from './retry-after.ts'
import type { Settings } from './settings.ts'

// The library's interceptors retry with timers that cannot be canceled, and replace network errors with a TypeError.
acme.axios.interceptors.request.clear()
acme.axios.interceptors.response.clear()

const REQUEST_TIMEOUT_MS = 30_000
const MAX_RESPONSE_BYTES = 1024 * 1024
const POLL = { firstMs: 250, maxMs: 5_000 }
/** A longer Retry-After on a pending order ends the attempt instead of occupying a worker. */
const MAX_POLL_DELAY_MS = 60_000
const MAX_COMMON_NAME = 64

export interface Connection {
  readonly settings: Settings
  readonly accountKey: string
  readonly signal: AbortSignal
}

interface Response {
  readonly status: number
  readonly headers: Readonly<Record<string, unknown>>
  readonly data?: { readonly detail?: unknown }
}

/** The method through which the library sends every request. `options` are passed to axios. */
interface Transport {
  request(url: string, method: string, options?: object): Promise<Response>
}

interface Session extends Disposable {
  readonly client: acme.Client
  /** The Retry-After time of the last response. */
  retryAtMs(): number | undefined
}

/** Creates the account, or finds it and updates its contact. Returns its URL. */
export async function register(connection: Connection): Promise<string> {
  using session = openSession(connection, undefined)
  const { email } = connection.settings
  await session.client.createAccount({ termsOfServiceAgreed: true, contact: email ? [`mailto:${email}`] : [] })
  return session.client.getAccountUrl()
}

/** The machines must already answer the challenges of `hosts`. Rejects with `RetryAfterError` if the CA sets a delay. */
export async function orderCertificate(
  connection: Connection,
  accountUrl: string,
  hosts: readonly string[],
): Promise<KeyPair> {
  using session = openSession(connection, accountUrl)
  const { client } = session
  const created = await client.createOrder({ identifiers: hosts.map((value) => ({ type: 'dns', value })) })
  for (const { status, identifier, challenges } of await client.getAuthorizations(created)) {
    if (status !== 'pending') continue
    const challenge = challenges.find(({ type }) => type === 'http-01')
    if (challenge === undefined) throw new Error(`the CA offers no HTTP-01 challenge for ${identifier.value}`)
    if (challenge.status === 'pending') await client.completeChallenge(challenge)
  }
  const ready = await waitForOrder(session, created, 'ready', connection.signal)
  const key = await generatePrivateKey()
  const commonName = hosts.find((host) => host.length <= MAX_COMMON_NAME)
  const [, csr] = await acme.crypto.createCsr({ altNames: [...hosts], ...(commonName && { commonName }) }, key)
  const valid = await waitForOrder(session, await client.finalizeOrder(ready, csr), 'valid', connection.signal)
  const pair = { certificate: await client.getCertificate(valid), key }
  if (!keyMatchesCertificate(pair)) throw new Error('the CA returned a certificate for another key')
  return pair
}

async function waitForOrder(
  { client, retryAtMs }: Session,
  first: acme.Order,
  wanted: acme.Order['status'],
  signal: AbortSignal,
): Promise<acme.Order> {
  let order = first
  for (let delayMs = POLL.firstMs; order.status !== wanted; delayMs = Math.min(delayMs * 2, POLL.maxMs)) {
    if (order.status === 'invalid') throw new Error(await explainInvalid(client, order))
    const requestedMs = (retryAtMs() ?? 0) - Date.now()
    if (requestedMs > MAX_POLL_DELAY_MS)
      throw new RetryAfterError('the CA postponed the order', Date.now() + requestedMs, false)
    await sleep(systemClock, Math.max(delayMs, requestedMs), signal)
    signal.throwIfAborted()
    order = await client.getOrder(order)
  }
  return order
}

async function explainInvalid(client: acme.Client, order: acme.Order): Promise<string> {
  const detailOf = (problem: unknown) => (problem as { detail?: string } | undefined)?.detail
  const failures = (await client.getAuthorizations(order)).flatMap(({ identifier, challenges }) =>
    challenges.flatMap(({ error }) =>
      error ? `the CA could not validate ${identifier.value}: ${detailOf(error)}` : [],
    ),
  )
  return failures[0] ?? `the CA rejected the order: ${detailOf(order.error) ?? 'it gave no reason'}`
}

/** The library has no per-client options for TLS, timeouts or cancellation, so its transport is wrapped. */
function openSession({ settings, accountKey, signal }: Connection, accountUrl: string | undefined): Session {
  const client = new acme.Client({ directoryUrl: settings.directory, accountKey, ...(accountUrl && { accountUrl }) })
  const httpsAgent = new Agent({ keepAlive: true, maxSockets: 4, ...(settings.caBundle && { ca: settings.caBundle }) })
  const limits = { httpsAgent, proxy: false, maxRedirects: 0, maxContentLength: MAX_RESPONSE_BYTES }
  const transport = (client as unknown as { readonly http: Transport }).http
  const send = transport.request.bind(transport)
  let retryAtMs: number | undefined
  transport.request = async (url, method, options) => {
    if (new URL(url).protocol !== 'https:') throw new Error(`the CA referred to ${url}, which is not an https:// URL`)
    const response = await withDeadline(signal, REQUEST_TIMEOUT_MS, (each) =>
      send(url, method, { ...options, ...limits, signal: each }),
    ).catch((error: NodeJS.ErrnoException) => {
      throw new Error(`cannot reach the CA at ${new URL(url).origin}: ${error.message || error.code}`, { cause: error })
    })
    const { status, headers, data } = response
    retryAtMs = parseRetryAfter(headers['retry-after'], Date.now())
    if (status < 400 || (retryAtMs === undefined && status !== 429 && status < 500)) return response
    const message = `the CA returned HTTP ${status}${typeof data?.detail === 'string' ? `: ${data.detail}` : ''}`
    if (retryAtMs === undefined) throw new Error(message)
    // A limit on an order may concern only its hosts, and must not delay other certificates.
    throw new RetryAfterError(message, retryAtMs, status === 503 || accountUrl === undefined || method !== 'post')
  }
  return { client, retryAtMs: () => retryAtMs, [Symbol.dispose]: () => httpsAgent.destroy() }
}
