/**
 * Authenticates OpenID Connect ID tokens as kube-apiserver does, except that the provider cannot assert system users or
 * groups.
 */
import type { JWTPayload } from 'jose'
import { AUTHENTICATED_GROUP, type Credential, type Identity, isSystemName } from '../../../crds/access/identity.ts'
import { InvalidTokenError } from '../bearer.ts'
import { TokenCache } from '../token-cache.ts'
import { KEYS_TTL_MS, Provider, type ProviderOptions, ProviderUnavailableError } from './provider.ts'

export interface OidcOptions extends Pick<ProviderOptions, 'issuerUrl' | 'ca'> {
  readonly clientId: string
  readonly usernameClaim: string
  readonly usernamePrefix: string
  /** If undefined, tokens carry no groups. */
  readonly groupsClaim: string | undefined
  readonly groupsPrefix: string
  /** Claims that must be present with these values. */
  readonly requiredClaims: Readonly<Record<string, string>>
  readonly signingAlgs: readonly string[]
}

export interface IdTokens {
  /** Whether the JWT's unverified issuer is the provider. */
  isFromProvider(token: string): boolean
  /** Synchronous for a cached token. Rejects with `InvalidTokenError`. */
  read(token: string, nowMs: number): Credential | Promise<Credential>
  readonly provider: Pick<Provider, 'start' | 'failure'>
}

/** Tolerated clock skew between server and provider. */
const LEEWAY_SECONDS = 60
/** Some providers issue tokens that are not yet valid. Kubernetes has the same tolerance. */
const EARLY_SECONDS = 300

export function createIdTokens(options: OidcOptions, about: Pick<ProviderOptions, 'log' | 'nowMs'>): IdTokens {
  const provider = new Provider({ ...options, ...about })
  const remembered = new TokenCache<Credential>()
  const check = async (token: string, nowMs: number): Promise<Credential> => {
    const { jwtVerify } = await import('jose/jwt/verify')
    const rules = {
      algorithms: [...options.signingAlgs],
      issuer: options.issuerUrl,
      audience: options.clientId,
      clockTolerance: EARLY_SECONDS,
      currentDate: new Date(nowMs),
      requiredClaims: ['exp'],
    }
    const { payload } = await jwtVerify(token, provider.keyOf, rules).catch((error: unknown) => {
      throw toInvalidTokenError(error, options)
    })
    const expiresAtMs = ((payload.exp ?? 0) + LEEWAY_SECONDS) * 1000
    if (nowMs >= expiresAtMs) throw tokenExpired(payload)
    const read = { identity: identityOf(payload, options), expiresAtMs }
    remembered.set(token, read, Math.min(expiresAtMs, nowMs + KEYS_TTL_MS))
    return read
  }
  return {
    isFromProvider: (token) => issuerOf(token) === options.issuerUrl,
    read: (token, nowMs) => remembered.get(token, nowMs) ?? check(token, nowMs),
    provider,
  }
}

/** Unverified. It only selects the verifier, which rejects a false issuer. */
function issuerOf(token: string): unknown {
  try {
    return (JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString()) as JWTPayload | null)?.iss
  } catch {
    return undefined
  }
}

const refuse = (why: string): InvalidTokenError => new InvalidTokenError(`Unauthorized: ${why}`)
const LOGIN_HINT = 'log in with your provider again'

const tokenExpired = ({ exp = 0 }: JWTPayload) =>
  refuse(`the ID token expired at ${new Date(exp * 1000).toISOString()}; ${LOGIN_HINT}`)

/** Converts jose's validation errors to `InvalidTokenError`. Other errors pass through. */
function toInvalidTokenError(error: unknown, { clientId, signingAlgs }: OidcOptions): unknown {
  if (error instanceof ProviderUnavailableError)
    return refuse(`failed to fetch the keys of the OpenID provider (${error.message}); try again later`)
  const { code, claim, payload = {} } = error as { code?: string; claim?: string; payload?: JWTPayload }
  if (!code?.startsWith('ERR_J')) return error
  if (code === 'ERR_JWT_EXPIRED') return tokenExpired(payload)
  if (code === 'ERR_JOSE_ALG_NOT_ALLOWED')
    return refuse(`only ID tokens signed with ${signingAlgs.join(', ')} are accepted (--oidc-signing-algs)`)
  if (claim === 'aud') return refuse(`the ID token is for ${[payload.aud].flat().join(', ')}, not for ${clientId}`)
  if (claim === 'nbf') return refuse('the ID token is not valid yet; check the clocks of the hosts')
  if (claim !== undefined) return refuse(`the ID token has a missing or invalid claim "${claim}"`)
  return refuse(`the ID token was not signed with a key of its provider; ${LOGIN_HINT}`)
}

/** Throws `InvalidTokenError`. */
export function identityOf(claims: JWTPayload, options: Omit<OidcOptions, 'issuerUrl' | 'clientId'>): Identity {
  const { usernameClaim, usernamePrefix, requiredClaims } = options
  const name = claims[usernameClaim]
  if (typeof name !== 'string' || name === '')
    throw refuse(`the ID token's claim "${usernameClaim}" must be a non-empty string`)
  if (usernameClaim === 'email' && (claims.email_verified ?? true) !== true)
    throw refuse(`the provider has not verified the address ${JSON.stringify(name)} (email_verified)`)
  for (const [claim, value] of Object.entries(requiredClaims))
    if (claims[claim] !== value) throw refuse(`the ID token's claim "${claim}" does not have the required value`)
  const user = usernamePrefix + name
  if (isSystemName(user)) throw refuse(`${JSON.stringify(user)} is a reserved system name; set --oidc-username-prefix`)
  return {
    user,
    groups: [...groupsOf(claims, options), AUTHENTICATED_GROUP],
    ...(claims.jti && { extra: { 'authentication.kubernetes.io/credential-id': [`JTI=${claims.jti}`] } }),
  }
}

/** Drops groups with reserved system names. */
function groupsOf(
  claims: JWTPayload,
  { groupsClaim, groupsPrefix }: Pick<OidcOptions, 'groupsClaim' | 'groupsPrefix'>,
) {
  const groups = [(groupsClaim && claims[groupsClaim]) || []].flat()
  if (groups.some((group) => typeof group !== 'string'))
    throw refuse(`the ID token's claim "${groupsClaim}" must be a list of strings`)
  return (groups as string[]).map((group) => groupsPrefix + group).filter((group) => !isSystemName(group))
}
