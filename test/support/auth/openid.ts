/**
 * A real OpenID Connect provider on loopback. Users log in with the authorization code flow, so ID tokens are issued by
 * the library and not by the tests.
 */
import { createHash, generateKeyPairSync, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, RequestListener } from 'node:http'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { Provider } from 'oidc-provider'
import { openPki } from '../../../api-server/pki/files.ts'
import { tempDir } from '../temp-dir.ts'

export const CLIENT_ID = 'flotilla'
const CALLBACK = 'http://127.0.0.1/callback'
/** A web client that may refresh its tokens. */
export const SITE = { clientId: 'site', origin: 'https://fleet.example.com', callback: '/session/oidc/callback' }

type Claims = Readonly<Record<string, unknown>>

export interface OpenId extends AsyncDisposable {
  readonly issuerUrl: string
  /** CA certificate of the provider (PEM). */
  readonly ca: string
  /** Number of requests for the signing keys. */
  readonly requestCount: number
  /** An id token for one of the people, good for `seconds` (an hour unless given) and for `clientId`. */
  login(name: string, options?: { readonly seconds?: number; readonly clientId?: string }): Promise<string>
  /** Logs a user in at an authorization URL and returns the redirect URL. */
  visit(location: string, name: string, options?: { readonly seconds?: number }): Promise<string>
  /** Number of token grants. */
  readonly granted: number
  /** Replaces the signing key and stops publishing the old one. */
  rotate(): void
  /** While true, connections are dropped. */
  away: boolean
}

/** `people` maps login names to claims. */
export async function startOpenId(people: Readonly<Record<string, Claims>>): Promise<OpenId> {
  const pki = await openPki(tempDir())
  const { certificate: cert, key } = await pki.serverCredentials(['127.0.0.1'])
  let serve: RequestListener
  const state = { requestCount: 0, granted: 0, away: false, seconds: 3_600 }
  const server = createServer({ cert, key }, (incoming, response) => {
    if (incoming.url?.endsWith('/jwks')) state.requestCount++
    if (incoming.url === '/token') state.granted++
    if (state.away) response.destroy()
    else serve(incoming, response)
  }).listen(0, '127.0.0.1')
  // Closing an idle connection would race with the client's next request on a busy host.
  server.keepAliveTimeout = 0
  await once(server, 'listening')
  const issuerUrl = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const rotate = (): void => {
    serve = new Provider(
      issuerUrl,
      configurationOf(people, () => state.seconds),
    ).callback()
  }
  rotate()
  return {
    issuerUrl,
    ca: pki.caCertificate,
    get requestCount() {
      return state.requestCount
    },
    get granted() {
      return state.granted
    },
    get away() {
      return state.away
    },
    set away(away) {
      state.away = away
    },
    rotate,
    login: (name, { seconds = 3_600, clientId = CLIENT_ID } = {}) => {
      state.seconds = seconds
      return logIn(new Browser(issuerUrl, pki.caCertificate), name, clientId)
    },
    visit: (location, name, { seconds = 3_600 } = {}) => {
      state.seconds = seconds
      return sentBack(new Browser(issuerUrl, pki.caCertificate), location, name)
    },
    async [Symbol.asyncDispose]() {
      server.closeAllConnections()
      server.close()
      await once(server, 'close')
    },
  }
}

function configurationOf(people: Readonly<Record<string, Claims>>, seconds: () => number): object {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const client = { redirect_uris: [CALLBACK], application_type: 'native', token_endpoint_auth_method: 'none' }
  const site = {
    client_id: SITE.clientId,
    redirect_uris: [SITE.origin + SITE.callback],
    grant_types: ['authorization_code', 'refresh_token'],
    token_endpoint_auth_method: 'none',
  }
  return {
    clients: [...[CLIENT_ID, 'another'].map((client_id) => ({ client_id, ...client })), site],
    issueRefreshToken: (_context: unknown, { clientId }: { clientId: string }) => clientId === SITE.clientId,
    jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), use: 'sig' }] },
    cookies: { keys: ['a'] },
    claims: { openid: ['sub'], people: [...new Set(Object.values(people).flatMap(Object.keys))] },
    conformIdTokenClaims: false,
    ttl: { IdToken: seconds, Interaction: 60, Session: 60, Grant: 60, AccessToken: 60 },
    findAccount: (_context: unknown, name: string) =>
      people[name] && { accountId: name, claims: () => ({ sub: name, ...people[name] }) },
  }
}

async function logIn(browser: Browser, name: string, client_id: string): Promise<string> {
  const code_verifier = randomBytes(32).toString('base64url')
  const code_challenge = createHash('sha256').update(code_verifier).digest('base64url')
  const request = { client_id, response_type: 'code', scope: 'openid people', redirect_uri: CALLBACK }
  const query = new URLSearchParams({ ...request, code_challenge, code_challenge_method: 'S256' })
  const at = await sentBack(browser, `/auth?${query}`, name)
  const code = new URL(at).searchParams.get('code') ?? ''
  const grant = { client_id, grant_type: 'authorization_code', code, code_verifier, redirect_uri: CALLBACK }
  const response = JSON.parse(await text(await browser.send('/token', grant))) as { id_token?: string }
  if (response.id_token === undefined) throw new Error(`no id token: ${JSON.stringify(response)}`)
  return response.id_token
}

async function sentBack(browser: Browser, from: string, name: string): Promise<string> {
  const forms = [{ prompt: 'login', login: name, password: 'any' }, { prompt: 'consent' }]
  let at = from
  while (browser.isAtHome(at)) at = await browser.follow(at, at.includes('/interaction/') ? forms.shift() : undefined)
  return at
}

/** Keeps cookies and follows redirects. */
class Browser {
  readonly #origin: string
  readonly #ca: string
  readonly #cookies = new Map<string, string>()

  constructor(origin: string, ca: string) {
    this.#origin = origin
    this.#ca = ca
  }

  isAtHome(path: string): boolean {
    return new URL(path, this.#origin).origin === this.#origin
  }

  async follow(path: string, form?: Readonly<Record<string, string>>): Promise<string> {
    const response = await this.send(path, form)
    const responseText = await text(response)
    if (response.headers.location === undefined)
      throw new Error(`${path} leads nowhere: ${response.statusCode} ${responseText}`)
    return response.headers.location
  }

  async send(path: string, form?: Readonly<Record<string, string>>): Promise<IncomingMessage> {
    const cookie = [...this.#cookies].map((pair) => pair.join('=')).join('; ')
    const headers = { cookie, ...(form && { 'content-type': 'application/x-www-form-urlencoded' }) }
    const requested = request(new URL(path, this.#origin), { ca: this.#ca, method: form ? 'POST' : 'GET', headers })
    requested.end(form && new URLSearchParams(form).toString())
    const [response] = (await once(requested, 'response')) as [IncomingMessage]
    for (const set of response.headers['set-cookie'] ?? []) {
      const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(set) ?? []
      this.#cookies.set(name, value)
    }
    return response
  }
}
