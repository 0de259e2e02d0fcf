/** Calls a secret URL. No error contains any part of it, or of the response body, which may repeat it. */
import { STATUS_CODES } from 'node:http'
import { isWebhookUrl } from '../../crds/notification/receiver.ts'
import { type HttpOptions, type HttpResponse, httpRequest } from '../../lib/http/request.ts'
import { DeadlineError } from '../../lib/time/deadline.ts'

export interface Payload {
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  /** Used if the URL has no path. */
  readonly defaultPath?: string
}

/** `error` is empty after a success. */
type Outcome = { readonly error: string; readonly retryAfterMs?: number }

const TIMEOUT_MS = 10_000
const MAX_BODY_BYTES = 4_096

/** POSTs the payload, or GETs without one. A user and password in the URL become basic authentication. Never rejects. */
export async function callWebhook(address: string, signal: AbortSignal, payload?: Payload): Promise<Outcome> {
  if (!isWebhookUrl(address)) return { error: 'its Secret has no valid URL' }
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = payload?.defaultPath ?? '/'
  const options: HttpOptions = {
    method: payload ? 'POST' : 'GET',
    headers: { 'user-agent': 'flotilla', ...payload?.headers },
    body: payload?.body,
    timeoutMs: TIMEOUT_MS,
    connection: { agent: false },
    signal,
  }
  try {
    return await httpRequest(url, options, payload ? checkStatus : checkHeartbeat)
  } catch (error) {
    if (error instanceof DeadlineError) return { error: `no response within ${TIMEOUT_MS / 1_000} s` }
    const { code, name } = error as NodeJS.ErrnoException
    return { error: `the request failed (${code ?? name})` }
  }
}

/** Does not read the body, because a slow one must not cause a message to be repeated. */
function checkStatus({ ok, status, headers }: HttpResponse): Outcome {
  if (ok) return { error: '' }
  const hint = status < 400 ? '; redirects are not followed, so use the final URL' : ''
  const retryAfter = headers['retry-after'] ?? ''
  const retryAfterMs = Number(retryAfter) * 1_000 || Date.parse(retryAfter) - Date.now() || 0
  return { error: `the response was ${status} ${STATUS_CODES[status] ?? 'Unknown'}${hint}`, retryAfterMs }
}

/** Healthchecks.io answers 200 for an unknown check. */
async function checkHeartbeat(response: HttpResponse): Promise<Outcome> {
  const text = await response.readTruncatedText(MAX_BODY_BYTES)
  return response.ok && text === 'OK (not found)' ? { error: 'the check does not exist' } : checkStatus(response)
}
