/** Calls a secret URL. No error contains any part of it, or of the response body, which may repeat it. */
import { Agent } from 'node:https'
import { createSecureContext, rootCertificates } from 'node:tls'
import { isWebhookUrl } from '../../crds/notification/receiver.ts'
import { type HttpOptions, type HttpResponse, httpRequest } from '../../lib/http/request.ts'
import { splitPemCertificates } from '../../lib/pki/certificates.ts'
import { DeadlineError } from '../../lib/time/deadline.ts'
import packageFile from '../../package.json' with { type: 'json' }
import { identifyService, interpretResponse, type Outcome } from './responses.ts'

export interface Payload {
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  /** Used if the URL has no path. */
  readonly defaultPath?: string
  /** Whether it has Slack's format. */
  readonly isChat?: boolean
}

export interface Webhook {
  readonly address: string
  /** From `createTrustingAgent`. By default, only the public CAs are trusted. */
  readonly httpsAgent: Agent | undefined
}

const TIMEOUT_MS = 10_000
const MAX_BODY_BYTES = 4_096
/** Discord may block requests whose User-Agent has another form. */
const DISCORD_USER_AGENT = `DiscordBot (https://flotilla.dev, ${packageFile.version})`
/** OpenSSL's codes for a certificate that no trusted CA has signed. */
const UNKNOWN_CA = /SELF_SIGNED|UNABLE_TO_(?:VERIFY_LEAF|GET_ISSUER)|CERT_SIGNATURE_FAILURE/
const TRUST_CA = 'if the server has a private CA, repeat "flotilla notify add" with --ca-bundle FILE'
const INCOMPLETE_BUNDLE = "the CA bundle does not complete the server's certificate chain"
const BUNDLE_CONTENT = 'the bundle must contain the root CA and every intermediate CA that the server does not send'

/** The public CAs stay trusted, because a private receiver often has a public heartbeat. It keeps no connection. */
export function createTrustingAgent(caBundle: string): Agent {
  const ca = [...rootCertificates, ...splitPemCertificates(caBundle)]
  return new Agent({ secureContext: createSecureContext({ ca }) })
}

/** POSTs the payload, or GETs without one. A user and password in the URL become basic authentication. Never rejects. */
export async function callWebhook(webhook: Webhook, signal: AbortSignal, payload?: Payload): Promise<Outcome> {
  const { address, httpsAgent = false } = webhook
  if (!isWebhookUrl(address)) return unavailable('its Secret has no valid URL')
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = payload?.defaultPath ?? '/'
  const service = identifyService(url, payload?.isChat ?? false)
  const options: HttpOptions = {
    method: payload ? 'POST' : 'GET',
    headers: { 'user-agent': service.discordVersion ? DISCORD_USER_AGENT : 'flotilla', ...payload?.headers },
    body: payload?.body,
    timeoutMs: TIMEOUT_MS,
    connection: { agent: url.protocol === 'https:' && httpsAgent },
    signal,
  }
  const interpret = async (response: HttpResponse): Promise<Outcome> => {
    // The body of a delivery is not read, because a slow one must not cause a message to be repeated.
    if (payload === undefined && (await isUnknownCheck(response))) return unavailable('the check does not exist')
    return interpretResponse(response.status, response.headers, service)
  }
  try {
    return await httpRequest(url, options, interpret)
  } catch (error) {
    if (error instanceof DeadlineError) return unavailable(`no response within ${TIMEOUT_MS / 1_000} s`)
    const { code, name } = error as NodeJS.ErrnoException
    const failure = `the request failed (${code ?? name})`
    if (!UNKNOWN_CA.test(code ?? '')) return unavailable(failure)
    return unavailable(`${failure}; ${httpsAgent ? INCOMPLETE_BUNDLE : TRUST_CA}; ${BUNDLE_CONTENT}`)
  }
}

function unavailable(error: string): Outcome {
  return { result: 'unavailable', error }
}

/** Healthchecks.io answers 200 for an unknown check. */
async function isUnknownCheck(response: HttpResponse): Promise<boolean> {
  return response.ok && (await response.readTruncatedText(MAX_BODY_BYTES)) === 'OK (not found)'
}
