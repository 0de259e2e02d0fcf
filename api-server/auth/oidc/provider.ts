/**
 * Caches the provider's public keys (JWKS). They are fetched at startup, when a token names an unknown key, and when
 * they are stale, but at most once per RETRY_MS. The last keys stay valid while the provider is unreachable.
 */

import { Agent } from 'node:https'
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose'
import type { Logger } from 'pino'
import { httpRequest } from '../../../lib/http/request.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'

const RETRY_MS = 10_000
/** Cache lifetime of the keys, which bounds how long a revoked key is accepted. */
export const KEYS_TTL_MS = 600_000

export interface ProviderOptions extends ProviderLocation {
  readonly log: Logger
  /** A monotonic clock. */
  readonly nowMs?: () => number
}

export class Provider {
  /** The key resolver for jose. Rejects if the key is unavailable. */
  readonly keyOf: JWTVerifyGetKey = async (header, token) => {
    if (this.#keys === undefined) await this.#load()
    else if (this.#nowMs() - this.#loadedMs > KEYS_TTL_MS) void this.#load()
    try {
      return await this.#known(header, token)
    } catch (error) {
      if ((error as { code?: string }).code !== 'ERR_JWKS_NO_MATCHING_KEY') throw error
      await this.#load()
      return await this.#known(header, token)
    }
  }
  readonly #options: ProviderOptions
  readonly #nowMs: () => number
  #keys: JWTVerifyGetKey | undefined
  #loadedMs = 0
  #triedMs = Number.NEGATIVE_INFINITY
  #loading: Promise<void> | undefined
  #failure: string | undefined

  constructor(options: ProviderOptions) {
    this.#options = options
    this.#nowMs = options.nowMs ?? (() => performance.now())
  }

  /** The error of the last fetch, if it failed. */
  get failure(): string | undefined {
    return this.#failure
  }

  /** Prefetches the keys, so that a misconfiguration is logged at startup. */
  start(): void {
    void this.#load()
  }

  #known(...token: Parameters<JWTVerifyGetKey>): ReturnType<JWTVerifyGetKey> {
    if (this.#keys === undefined) throw new ProviderUnavailableError(`${this.#options.issuerUrl}: ${this.#failure}`)
    return this.#keys(...token)
  }

  /** Never rejects. */
  #load(): Promise<void> {
    if (this.#loading !== undefined || this.#nowMs() - this.#triedMs < RETRY_MS)
      return this.#loading ?? Promise.resolve()
    this.#triedMs = this.#nowMs()
    this.#loading = this.#fetch().finally(() => {
      this.#loading = undefined
    })
    return this.#loading
  }

  async #fetch(): Promise<void> {
    const { issuerUrl, log } = this.#options
    try {
      const jwks = await fetchKeys(this.#options)
      const { createLocalJWKSet } = await import('jose/jwks/local')
      this.#keys = createLocalJWKSet(jwks)
      this.#loadedMs = this.#nowMs()
      if (this.#failure !== undefined) log.info({ issuerUrl }, 'the OpenID provider is reachable again')
      this.#failure = undefined
    } catch (error) {
      const why = (error as Error).message
      if (this.#failure === undefined)
        log.warn({ issuerUrl, why }, 'failed to fetch the keys of the OpenID provider; will retry when they are needed')
      this.#failure = why
    }
  }
}

export class ProviderUnavailableError extends Error {}

async function fetchKeys(place: ProviderLocation): Promise<JSONWebKeySet> {
  const description = await discover(place)
  return (await fetchProviderJson(endpointIn(description, 'jwks_uri'), place.ca)) as unknown as JSONWebKeySet
}

const DEADLINE_MS = 10_000
const MAX_DOCUMENT_BYTES = 1024 * 1024

interface ProviderLocation {
  readonly issuerUrl: string
  /** PEM CA bundle for the provider. Defaults to the public CAs. */
  readonly ca?: string | undefined
}

/** Fetches the discovery document. Rejects if it names another issuer. */
async function discover({ issuerUrl, ca }: ProviderLocation): Promise<Readonly<Record<string, unknown>>> {
  const about = `${issuerUrl.replace(/\/$/, '')}/.well-known/openid-configuration`
  const found = await fetchProviderJson(about, ca)
  if (found.issuer === issuerUrl) return found
  throw new Error(`the provider reports the issuer ${JSON.stringify(found.issuer)}; --oidc-issuer-url must match it`)
}

/** Reads an HTTPS endpoint from the discovery document. */
function endpointIn(description: Readonly<Record<string, unknown>>, name: string): string {
  const url = description[name]
  if (typeof url === 'string' && url.startsWith('https://')) return url
  throw new Error(`${String(description.issuer)} has no HTTPS URL as its ${name}`)
}

/** GETs a JSON object. Errors include the URL. The request has a deadline and a response size limit. */
async function fetchProviderJson(url: string, ca: string | undefined): Promise<Readonly<Record<string, unknown>>> {
  // An HTTPS agent refuses any other scheme.
  const connection = { agent: new Agent({ ca }) }
  const options = { headers: { accept: 'application/json' }, timeoutMs: DEADLINE_MS, connection }
  try {
    const text = await httpRequest(url, options, async ({ status, read }) => {
      const body = await read(MAX_DOCUMENT_BYTES)
      if (status !== 200) throw new Error(`responded with status ${status}`)
      return body.toString()
    })
    const value: unknown = JSON.parse(text)
    if (typeof value === 'object' && value !== null) return value as Readonly<Record<string, unknown>>
    throw new Error('the response is not a JSON object')
  } catch (cause) {
    const why = cause instanceof DeadlineError ? `no response within ${DEADLINE_MS / 1000} s` : (cause as Error).message
    throw new Error(`${url}: ${why}`, { cause })
  }
}
