/**
 * Sign-in with the OIDC provider that the API server trusts, using the authorization code flow with PKCE. The state of a
 * pending login is kept only in a cookie of the browser that started it.
 */
import type { FastifyInstance, FastifyReply } from 'fastify'
import * as oidc from 'openid-client'
// biome-ignore lint/style/noRestrictedImports: openid-client requires the fetch interface
import { Agent, fetch } from 'undici'
import type { Guard } from './origin-guard.ts'
import { HttpError, unavailable } from './responses.ts'
import type { AuthHeaderSource } from './sessions.ts'

export interface OpenIdClient {
  readonly issuerUrl: string
  readonly clientId: string
  /** PEM bundle that verifies the provider's certificate. Defaults to the public CAs. */
  readonly ca?: string | undefined
}

interface PendingLogin {
  readonly state: string
  readonly verifier: string
  readonly returnTo: string
}

type Tokens = oidc.TokenEndpointResponse & oidc.TokenEndpointResponseHelpers
type Discover = () => Promise<oidc.Configuration>

const CALLBACK = '/session/oidc/callback'
/** Requested if the provider supports them. Providers differ in which scope carries the name and groups. */
const SCOPES = ['profile', 'email', 'groups', 'offline_access']
const LOGIN_COOKIE = '__Host-flotilla-login'
/** Lax, because the browser returns through a cross-site redirect from the provider. */
const LOGIN_COOKIE_OPTIONS = { sameSite: 'lax', maxAge: 600 } as const
const TIMEOUT_SECONDS = 10
const MAX_RESPONSE_BYTES = 1024 * 1024
const REFRESH_BEFORE_EXPIRY_MS = 60_000
const REFRESH_BACKOFF_MS = 10_000

export function addLoginRoutes(
  app: FastifyInstance,
  client: OpenIdClient,
  guard: Guard,
  startSession: (proof: AuthHeaderSource, reply: FastifyReply) => Promise<unknown>,
): void {
  const discover = createDiscovery(client)
  app.get('/session/oidc', async ({ raw, url }, reply) => {
    const origin = guard(raw)
    const config = await discover().catch(throwProviderError)
    const returnTo = sameOriginUrl(new URL(url, origin).searchParams.get('to') ?? '/', origin)
    const login: PendingLogin = { state: oidc.randomState(), verifier: oidc.randomPKCECodeVerifier(), returnTo }
    const supported = config.serverMetadata().scopes_supported ?? []
    const location = oidc.buildAuthorizationUrl(config, {
      redirect_uri: origin + CALLBACK,
      scope: ['openid', ...SCOPES.filter((scope) => supported.includes(scope))].join(' '),
      state: login.state,
      code_challenge: await oidc.calculatePKCECodeChallenge(login.verifier),
      code_challenge_method: 'S256',
    })
    return reply.setCookie(LOGIN_COOKIE, JSON.stringify(login), LOGIN_COOKIE_OPTIONS).redirect(location.href)
  })
  app.get(CALLBACK, async ({ raw, url, cookies }, reply) => {
    const callback = new URL(url, guard(raw))
    // The __Host- prefix prevents other sites from setting this cookie.
    const login = JSON.parse(cookies[LOGIN_COOKIE] || 'null') as PendingLogin | null
    if (login?.state !== callback.searchParams.get('state'))
      throw new HttpError(400, 'This sign-in has expired or was started in another browser. Sign in again.')
    const checks = { expectedState: login.state, pkceCodeVerifier: login.verifier, idTokenExpected: true }
    const tokens = await discover()
      .then((config) => oidc.authorizationCodeGrant(config, callback, checks))
      .catch(throwProviderError)
    await startSession(createRefreshingProof(discover, tokens), reply)
    return reply.clearCookie(LOGIN_COOKIE, LOGIN_COOKIE_OPTIONS).redirect(login.returnTo)
  })
}

/** Discovery runs on every use, so the provider may be down at startup or change its endpoints. */
function createDiscovery({ issuerUrl, clientId, ca }: OpenIdClient): Discover {
  // pipelining: 0 disables keep-alive, so the agent holds no idle connections to close.
  const dispatcher = new Agent({ connect: { ca }, pipelining: 0, maxResponseSize: MAX_RESPONSE_BYTES })
  const customFetch = (url: string, options: object) => fetch(url, { ...options, dispatcher })
  const options = { timeout: TIMEOUT_SECONDS, [oidc.customFetch]: customFetch as unknown as oidc.CustomFetch }
  return () => oidc.discovery(new URL(issuerUrl), clientId, undefined, oidc.None(), options)
}

/** Concurrent requests share one refresh. Without a refresh token, the session ends when the ID token expires. */
function createRefreshingProof(discover: Discover, initial: Tokens): AuthHeaderSource {
  const refreshTime = (tokens: Tokens): number => (tokens.claims()?.exp ?? 0) * 1000 - REFRESH_BEFORE_EXPIRY_MS
  let { id_token: idToken, refresh_token: refreshToken } = initial
  let refreshAtMs = refreshTime(initial)
  let refreshing: Promise<void> | undefined
  const refresh = async (token: string): Promise<void> => {
    const tokens = await discover()
      .then((config) => oidc.refreshTokenGrant(config, token))
      .catch(() => undefined)
    // After a failure, the current ID token is used until the API server rejects it.
    refreshAtMs = tokens?.id_token ? refreshTime(tokens) : Date.now() + REFRESH_BACKOFF_MS
    idToken = tokens?.id_token ?? idToken
    refreshToken = tokens?.refresh_token ?? token
    refreshing = undefined
  }
  return async () => {
    if (refreshToken !== undefined && Date.now() > refreshAtMs) refreshing ??= refresh(refreshToken)
    await refreshing
    return { authorization: `Bearer ${idToken}` }
  }
}

function throwProviderError(error: Error): never {
  if (error instanceof oidc.AuthorizationResponseError)
    throw new HttpError(403, `The OIDC provider denied the sign-in: ${error.error_description ?? error.error}`)
  if (error instanceof oidc.ResponseBodyError || error instanceof oidc.WWWAuthenticateChallengeError) {
    const reason = 'error' in error ? (error.error_description ?? error.error) : `HTTP ${error.status}`
    throw new HttpError(401, `The OIDC provider rejected the token request: ${reason.slice(0, 200)}. Sign in again.`)
  }
  const cause = error.cause instanceof Error ? `: ${error.cause.message}` : ''
  throw unavailable(`The request to the OIDC provider failed: ${error.message}${cause}`)
}

/** Prevents an open redirect: a target on another origin is replaced with the console's start page. */
function sameOriginUrl(to: string, origin: string): string {
  const target = URL.canParse(to, origin) ? new URL(to, origin) : new URL(origin)
  return target.origin === origin ? target.href : origin
}
