/** Interprets a response by the documented rules of the service that sent it. */
import { type IncomingHttpHeaders, STATUS_CODES } from 'node:http'

export interface Outcome {
  readonly result:
    | 'accepted'
    /** The receiver takes no message at the moment. */
    | 'unavailable'
    /** Either the receiver or the message is at fault. */
    | 'failed'
    /** The request must not be repeated. */
    | 'rejected'
    /** The webhook or its channel is probably gone, but a proxy gives the same response during an outage. */
    | 'missing'
    /** The URL must not be used again. */
    | 'revoked'
  /** Empty after a success. */
  readonly error: string
  readonly retryAfterMs?: number
}

export interface Service {
  /** Slack, Mattermost or Discord. */
  readonly isChat: boolean
  /** The API version, if the service is Discord. */
  readonly discordVersion?: number | undefined
}

/** A URL without a version gets the default one. */
const DISCORD_VERSIONS = { default: 6, firstWithSeconds: 8 }

/** Discord has several host names, so its path identifies it. */
export function identifyService({ pathname }: URL, isChat: boolean): Service {
  const match = isChat ? /^\/api(?:\/v(\d+))?\/webhooks\//.exec(pathname) : null
  return { isChat, discordVersion: match ? Number(match[1] ?? DISCORD_VERSIONS.default) : undefined }
}

export function interpretResponse(status: number, headers: IncomingHttpHeaders, service: Service): Outcome {
  if (status >= 200 && status < 300) return { result: 'accepted', error: '' }
  const retryAfterMs = readRetryAfterMs(status, headers, service)
  const result = retryAfterMs > 0 ? 'unavailable' : classifyError(status, service)
  let error = `the response was ${status} ${STATUS_CODES[status] ?? 'Unknown'}`
  if (status < 400) error += '; redirects are not followed, so use the final URL'
  if (result === 'revoked') error += '; Discord forbids further requests, so create a new webhook'
  return { result, error, retryAfterMs }
}

function classifyError(status: number, { isChat, discordVersion }: Service): Outcome['result'] {
  if (discordVersion !== undefined && [401, 404].includes(status)) return 'revoked'
  if (isChat && [404, 410].includes(status)) return 'missing'
  // Slack returns invalid_payload with 400, and action_prohibited with 403.
  if ([400, 413, 422].includes(status) || (isChat && status === 403)) return 'rejected'
  return status < 400 || [401, 408, 429, 502, 503, 504].includes(status) ? 'unavailable' : 'failed'
}

function readRetryAfterMs(status: number, headers: IncomingHttpHeaders, { discordVersion }: Service): number {
  const retryAfter = headers['retry-after'] ?? ''
  const isInMilliseconds = discordVersion !== undefined && discordVersion < DISCORD_VERSIONS.firstWithSeconds
  const retryAfterMs = Number(retryAfter) * (isInMilliseconds ? 1 : 1_000) || Date.parse(retryAfter) - Date.now() || 0
  const resetAfterMs = Number(headers['x-ratelimit-reset-after']) * 1_000 || 0
  return status === 429 ? Math.max(retryAfterMs, resetAfterMs) : retryAfterMs
}
