/** POSTs a review to an admission or conversion webhook, which is a URL or a Service. */

import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { readResponseBody } from '../../lib/http/response-body.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import type { BackendDialer } from './dialer.ts'
import { createServiceAgent, serviceHost } from './service-agent.ts'

export interface ClientConfig {
  readonly url?: string
  readonly service?: {
    readonly namespace: string
    readonly name: string
    readonly path?: string
    readonly port?: number
  }
  /** Base64 of PEM certificates. Defaults to the public CAs. */
  readonly caBundle?: string
}

/** A base64 patch that replaces the largest object fits, as does a converted batch. */
const MAX_RESPONSE_BYTES = 8 * 1024 * 1024
const MAX_ERROR_LENGTH = 200
const MAX_POOLS = 256
const IDLE_TIMEOUT_MS = 4_000

export class WebhookClient {
  /** Set once the server can reach agents. */
  dialer: BackendDialer | undefined
  /** By destination and CA bundle, least recently used first. */
  readonly #pools = new Map<string, Agent>()

  /** Resolves to the parsed response. Rejects within `timeoutSeconds`, with an error that names the URL. */
  async post(config: ClientConfig, review: object, timeoutSeconds: number): Promise<unknown> {
    const url = `${urlOf(config)}?timeout=${timeoutSeconds}s`
    const body = toJson(review)
    try {
      const agent = this.#poolFor(config)
      return await withDeadline(undefined, timeoutSeconds * 1000, async (signal) =>
        readJson(await send(url, agent, body, signal)),
      )
    } catch (error) {
      const cause = error instanceof DeadlineError ? 'context deadline exceeded' : (error as Error).message
      throw new Error(`Post "${url}": ${cause}`)
    }
  }

  close(): void {
    for (const agent of this.#pools.values()) agent.destroy()
    this.#pools.clear()
  }

  #poolFor({ service, caBundle }: ClientConfig): Agent {
    const key = JSON.stringify([service?.namespace, service?.name, service?.port, caBundle])
    const agent = this.#pools.get(key) ?? this.#createPool(service, caBundle)
    this.#pools.delete(key)
    this.#pools.set(key, agent)
    // An evicted pool finishes its calls, and its idle connections time out.
    for (const oldest of this.#pools.keys()) if (this.#pools.size > MAX_POOLS) this.#pools.delete(oldest)
    return agent
  }

  #createPool(service: ClientConfig['service'], caBundle: string | undefined): Agent {
    const tls = caBundle ? { ca: Buffer.from(caBundle, 'base64') } : {}
    if (service === undefined) return new Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, ...tls })
    if (this.dialer === undefined) throw new Error('the server is starting')
    return createServiceAgent(this.dialer, { ...service, port: service.port ?? 443 }, tls)
  }
}

function urlOf({ url = '', service }: ClientConfig): string {
  return service ? `https://${serviceHost(service)}:${service.port ?? 443}${service.path ?? '/'}` : url
}

/** Repeats a request whose pooled connection the webhook had just closed. Webhooks must tolerate repeated calls. */
function send(url: string, agent: Agent, body: string, signal: AbortSignal): Promise<IncomingMessage> {
  const headers = { 'content-type': 'application/json', accept: 'application/json' }
  return new Promise((resolve, reject) => {
    let hasResponse = false
    const outgoing = request(url, { method: 'POST', agent, headers, signal }, (incoming) => {
      hasResponse = true
      resolve(incoming)
    })
    outgoing.on('error', (error: NodeJS.ErrnoException) => {
      const isStale = outgoing.reusedSocket && !hasResponse && ['ECONNRESET', 'EPIPE'].includes(error.code ?? '')
      if (isStale && !signal.aborted) resolve(send(url, agent, body, signal))
      else reject(error)
    })
    outgoing.end(body)
  })
}

async function readJson(incoming: IncomingMessage): Promise<unknown> {
  const text = (await readResponseBody(incoming, MAX_RESPONSE_BYTES)).toString()
  const { statusCode = 0 } = incoming
  const excerpt = JSON.stringify(text.slice(0, MAX_ERROR_LENGTH))
  if (statusCode < 200 || statusCode > 299)
    throw new Error(`the webhook responded with status ${statusCode}: ${excerpt}`)
  try {
    return parseJson(text)
  } catch {
    throw new Error(`the response is not JSON: ${excerpt}`)
  }
}
