/** Calls a secret URL. No error contains any part of it, or of the response body, which may repeat it. */
import { request as httpRequest, type IncomingMessage, STATUS_CODES } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { isWebhookUrl } from '../../crds/notification/receiver.ts'
import { readTruncatedText } from '../../lib/http/response-body.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'

export interface Payload {
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  /** Used if the URL has no path. */
  readonly defaultPath?: string
}

/** `error` is empty after a success. */
type Outcome = { readonly error: string; readonly retryAfterMs?: number }

/** POSTs the payload, or GETs without one. A user and password in the URL become basic authentication. Never rejects. */
export async function callWebhook(address: string, signal: AbortSignal, payload?: Payload): Promise<Outcome> {
  if (!isWebhookUrl(address)) return { error: 'its Secret has no valid URL' }
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = payload?.defaultPath ?? '/'
  return await withDeadline(signal, 10_000, (call) => exchange(url, call, payload)).catch((error) => ({
    error:
      error instanceof DeadlineError ? 'no response within 10 s' : `the request failed (${error.code ?? error.name})`,
  }))
}

async function exchange(url: URL, signal: AbortSignal, payload: Payload | undefined): Promise<Outcome> {
  const headers = { 'user-agent': 'flotilla', ...payload?.headers }
  const options = { method: payload ? 'POST' : 'GET', headers, agent: false, signal }
  const request = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, options)
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request.on('error', reject).once('response', resolve).end(payload?.body)
  })
  const [code, retryAfter] = [response.statusCode ?? 0, response.headers['retry-after'] ?? '']
  // Healthchecks.io answers 200 for an unknown check. For a message, a slow body must not cause a repeat.
  const isUnknown = !payload && (await readTruncatedText(response, 4_096)) === 'OK (not found)'
  request.destroy()
  if (code >= 200 && code < 300) return { error: isUnknown ? 'the check does not exist' : '' }
  const hint = code < 400 ? '; redirects are not followed, so use the final URL' : ''
  const retryAfterMs = Number(retryAfter) * 1_000 || Date.parse(retryAfter) - Date.now() || 0
  return { error: `the response was ${code} ${STATUS_CODES[code] ?? 'Unknown'}${hint}`, retryAfterMs }
}
