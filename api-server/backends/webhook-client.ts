/** POSTs a review to an admission or conversion webhook, which is a URL or a Service. */

import { Agent } from 'node:https'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { type HttpOptions, type HttpResponse, httpRequest } from '../../lib/http/request.ts'
import { DeadlineError } from '../../lib/time/deadline.ts'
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
      const options: HttpOptions = {
        method: 'POST',
        headers: { 'content-type': 'application/json', accept: 'application/json' },
        body,
        timeoutMs: timeoutSeconds * 1000,
        connection: { agent: this.#poolFor(config) },
        retryStaleConnection: true, // webhooks must tolerate repeated calls
      }
      return await httpRequest(url, options, readJson)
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

async function readJson(response: HttpResponse): Promise<unknown> {
  const text = (await response.read(MAX_RESPONSE_BYTES)).toString()
  const excerpt = JSON.stringify(text.slice(0, MAX_ERROR_LENGTH))
  if (!response.ok) throw new Error(`the webhook responded with status ${response.status}: ${excerpt}`)
  try {
    return parseJson(text)
  } catch {
    throw new Error(`the response is not JSON: ${excerpt}`)
  }
}
