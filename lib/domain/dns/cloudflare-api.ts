/** Requests to Cloudflare's API, version 4: its response envelope, paging and rate limit. */
import * as z from 'zod'
import { retry } from '../../async/retry.ts'
import { type HttpResponse, httpRequest, WEB_HEADERS } from '../../http/request.ts'
import { parseRetryAfter } from '../../http/retry-after.ts'
import { errorMessage } from '../../util/errors.ts'
import { RateLimitError, ZoneFullError } from './provider.ts'

const TIMEOUT_MS = 30_000
const MAX_RESPONSE_BYTES = 1024 * 1024
/** The largest page that the list of zones allows. */
const PAGE_SIZE = 50
const MAX_PAGES = 100
const ATTEMPTS = 3
/** A longer wait for the rate limit is left to the caller. */
const MAX_WAIT_MS = 5_000
const DEFAULT_RETRY_AFTER_MS = 60_000
const RECORD_QUOTA_EXCEEDED = 81_045
const MAKE_ROOM =
  'the zone is full; at Cloudflare, delete records that you do not need or choose a larger plan, or replace maintained names with CNAME records to one of them'

const Message = z.object({ code: z.unknown().optional(), message: z.string() })
const Envelope = z.object({
  success: z.boolean().optional(),
  errors: z.array(Message.extend({ error_chain: z.array(Message).optional() })).nullish(),
  result: z.unknown().optional(),
  result_info: z.object({ total_pages: z.number().optional() }).nullish(),
})
type Envelope = z.infer<typeof Envelope>

export class CloudflareApi {
  readonly #url: string
  readonly #token: string
  readonly #signal: AbortSignal

  constructor(url: string, token: string, signal: AbortSignal) {
    this.#url = url
    this.#token = token
    this.#signal = signal
  }

  /** Reads every page. */
  async list<T>(path: string, filter: Readonly<Record<string, string>>, item: z.ZodType<T>): Promise<T[]> {
    const items: T[] = []
    for (let page = 1; page <= MAX_PAGES; page++) {
      const query = new URLSearchParams({ ...filter, page: String(page), per_page: String(PAGE_SIZE) })
      const { result, result_info: paging } = await this.request('GET', `${path}?${query}`)
      const { data } = z.array(item).safeParse(result)
      if (data === undefined) throw new Error(`the Cloudflare request GET ${path} returned an invalid list`)
      items.push(...data)
      const isLast = paging?.total_pages === undefined ? data.length < PAGE_SIZE : page >= paging.total_pages
      if (isLast) return items
    }
    throw new Error(`the Cloudflare request GET ${path} returned more than ${MAX_PAGES} pages`)
  }

  /** Rejects with `RateLimitError` unless the rate limit ends within seconds. */
  async request(method: string, path: string, body?: object): Promise<Envelope> {
    const signal = this.#signal
    const headers = { ...WEB_HEADERS, authorization: `Bearer ${this.#token}`, 'content-type': 'application/json' }
    const options = { method, headers, body: JSON.stringify(body), timeoutMs: TIMEOUT_MS, decompress: true, signal }
    try {
      return await retry(() => httpRequest(this.#url + path, options, readEnvelope), {
        attempts: ATTEMPTS,
        isRetryable: (error) => remainingLimitMs(error) <= MAX_WAIT_MS,
        delayMs: (_, error) => remainingLimitMs(error),
        signal,
      })
    } catch (cause) {
      const message = `the Cloudflare request ${method} ${path.split('?')[0]} failed: ${errorMessage(cause)}`
      if (cause instanceof ZoneFullError) throw new ZoneFullError(message)
      throw cause instanceof RateLimitError ? new RateLimitError(message, cause.retryAtMs) : new Error(message)
    }
  }
}

function remainingLimitMs(error: unknown): number {
  return error instanceof RateLimitError ? error.retryAtMs - Date.now() : Number.POSITIVE_INFINITY
}

async function readEnvelope({ ok, status, headers, read }: HttpResponse): Promise<Envelope> {
  if (status >= 300 && status < 400) throw new Error('unexpected redirect')
  const envelope = parseEnvelope((await read(MAX_RESPONSE_BYTES)).toString())
  if (ok && envelope.success !== false && envelope.result) return envelope
  const errors = (envelope.errors ?? []).flatMap((error) => [error, ...(error.error_chain ?? [])])
  const message = [`HTTP ${status}`, ...errors.map((error) => error.message)].join(': ')
  if (status === 429) {
    const nowMs = Date.now()
    throw new RateLimitError(message, parseRetryAfter(headers['retry-after'], nowMs) ?? nowMs + DEFAULT_RETRY_AFTER_MS)
  }
  if (errors.some(({ code }) => code === RECORD_QUOTA_EXCEEDED)) throw new ZoneFullError(`${message}; ${MAKE_ROOM}`)
  const isDenied = status === 401 || status === 403
  throw new Error(isDenied ? `${message}; check that the token is valid and may edit the zone's DNS records` : message)
}

/** The errors of Cloudflare's gateways are HTML pages. */
function parseEnvelope(text: string): Envelope {
  try {
    return Envelope.parse(JSON.parse(text))
  } catch {
    return {}
  }
}
