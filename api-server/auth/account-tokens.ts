/**
 * ServiceAccount tokens, as Kubernetes-compatible JWTs. Verified tokens are cached until they expire, because signature
 * checks are slow. The ServiceAccount, the bound object and the requester's token are looked up on every use, so
 * deleting any of them revokes the token.
 */
import { createHash, createPublicKey, type JsonWebKey, type KeyObject, randomUUID } from 'node:crypto'
import { AUTHENTICATED_GROUP, type Credential, type Identity, type TokenHolder } from '../../crds/access/identity.ts'
import { TOKEN_NAMESPACE } from '../../lib/domain/access/bootstrap-token.ts'
import { serviceAccountGroups } from '../../lib/domain/rbac/policy.ts'
import { InvalidTokenError } from './bearer.ts'
import { TokenCache } from './token-cache.ts'

/** The issuer and the default audience, as in Kubernetes. */
export const API_AUDIENCE = 'https://kubernetes.default.svc.cluster.local'
export const ACCOUNT_TOKEN_TYPE = 'kubernetes.io/service-account-token'

export interface ObjectId {
  readonly name: string
  readonly uid: string
}

/** The `kubernetes.io` claim. */
export interface KubernetesClaim {
  readonly namespace: string
  readonly serviceaccount: ObjectId
  /** A token is bound to at most one object. */
  readonly pod?: ObjectId
  readonly secret?: ObjectId
  /** With `pod`, this only reports the pod's node, and the token is not bound to it. */
  readonly node?: ObjectId
  /** Not in Kubernetes: the user token with which this one was requested, and with which it ends. */
  readonly requester?: TokenHolder | undefined
}

export interface TokenClaims {
  readonly aud: readonly string[]
  /** Unix time in seconds. Absent in the token of a Secret. */
  readonly exp?: number
  readonly jti: string
  readonly 'kubernetes.io': KubernetesClaim
}

export interface TokenParameters {
  readonly audiences: readonly string[]
  readonly issuedMs: number
  readonly seconds: number
}

export interface AccountTokens {
  sign(holder: KubernetesClaim, terms: TokenParameters): Promise<string>
  /** The token is valid until the Secret or the ServiceAccount in `holder` is deleted. */
  signForSecret(holder: KubernetesClaim, issuedMs: number): Promise<string>
  /** The keys that verify tokens. */
  publicKeys(): readonly (JsonWebKey & { readonly kid: string })[]
  /** Synchronous for a cached token. Rejects with `InvalidTokenError`. */
  read(token: string, nowMs: number): TokenClaims | Promise<TokenClaims>
}

export const ALGORITHM = 'ES256'
/** Tolerated clock skew, as in Kubernetes. */
const LEEWAY_SECONDS = 60
/** Also matches unsigned tokens. */
const JWT = /^[\w-]+\.[\w-]+\.[\w-]*$/

export const isJwt = (token: string): boolean => JWT.test(token)

const expiryMs = ({ exp = Number.POSITIVE_INFINITY }: TokenClaims): number => (exp + LEEWAY_SECONDS) * 1000

/** The first key signs, and all keys verify. `signingKeys` must return the same array until the keys change. */
export function createAccountTokens(signingKeys: () => readonly KeyObject[]): AccountTokens {
  const remembered = new TokenCache<TokenClaims>()
  const opened = openKeys(signingKeys, () => remembered.clear())

  const check = async (token: string, nowMs: number): Promise<TokenClaims> => {
    const { jwtVerify } = await import('jose/jwt/verify')
    const keyOf = ({ kid }: { readonly kid?: string }) =>
      (opened().find((one) => one.kid === kid) ?? opened()[0]).publicKey
    const options = {
      algorithms: [ALGORITHM],
      issuer: API_AUDIENCE,
      clockTolerance: LEEWAY_SECONDS,
      currentDate: new Date(nowMs),
      requiredClaims: ['kubernetes.io'],
    }
    const { payload } = await jwtVerify<TokenClaims>(token, keyOf, options).catch((error: unknown) => {
      throw toInvalidTokenError(error)
    })
    if (payload.exp === undefined && !payload['kubernetes.io'].secret)
      throw refuse(`the token has no expiry; ${RENEW_HINT}`)
    remembered.set(token, payload, expiryMs(payload))
    return payload
  }

  const sign = async (holder: KubernetesClaim, issuedMs: number, more: Record<string, unknown>): Promise<string> => {
    const { SignJWT } = await import('jose/jwt/sign')
    const [{ privateKey, kid }] = opened()
    const iat = Math.floor(issuedMs / 1000)
    const sub = userOf(holder.namespace, holder.serviceaccount.name)
    const claims = { ...more, iat, iss: API_AUDIENCE, jti: randomUUID(), 'kubernetes.io': holder, nbf: iat, sub }
    return new SignJWT(claims).setProtectedHeader({ alg: ALGORITHM, kid }).sign(privateKey)
  }

  return {
    sign: (holder, { audiences, issuedMs, seconds }) =>
      sign(holder, issuedMs, { aud: [...audiences], exp: Math.floor(issuedMs / 1000) + seconds }),
    signForSecret: (holder, issuedMs) =>
      sign(holder, issuedMs, {
        aud: [API_AUDIENCE],
        // Tools such as Vault read these claims from the token of a Secret.
        'kubernetes.io/serviceaccount/namespace': holder.namespace,
        'kubernetes.io/serviceaccount/secret.name': holder.secret?.name,
        'kubernetes.io/serviceaccount/service-account.name': holder.serviceaccount.name,
        'kubernetes.io/serviceaccount/service-account.uid': holder.serviceaccount.uid,
      }),
    publicKeys: () =>
      opened().map(({ publicKey, kid }) => ({
        use: 'sig',
        kid,
        alg: ALGORITHM,
        ...publicKey.export({ format: 'jwk' }),
      })),
    read: (token, nowMs) => {
      opened()
      return remembered.get(token, nowMs) ?? check(token, nowMs)
    },
  }
}

export interface UnverifiedToken {
  readonly kid: unknown
  readonly holder: KubernetesClaim
}

/** Reads a token without verifying it. Returns undefined unless it looks like a ServiceAccount token. */
export function peekToken(token: string): UnverifiedToken | undefined {
  try {
    const [header, claims] = token.split('.', 2).map((part) => JSON.parse(Buffer.from(part, 'base64url').toString()))
    const holder: KubernetesClaim = claims['kubernetes.io']
    return holder.serviceaccount.name ? { kid: header.kid, holder } : undefined
  } catch {
    return undefined
  }
}

interface Keys {
  readonly privateKey: KeyObject
  readonly publicKey: KeyObject
  readonly kid: string
}

type SomeKeys = readonly [Keys, ...Keys[]]

function openKeys(signingKeys: () => readonly KeyObject[], onChange: () => void): () => SomeKeys {
  let known: { readonly from: readonly KeyObject[]; readonly keys: SomeKeys } | undefined
  return () => {
    const from = signingKeys()
    if (known?.from === from) return known.keys
    known = { from, keys: from.map(keysOf) as unknown as SomeKeys }
    onChange()
    return known.keys
  }
}

function keysOf(privateKey: KeyObject): Keys {
  const publicKey = createPublicKey(privateKey)
  const kid = createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('base64url')
  return { privateKey, publicKey, kid }
}

const userOf = (namespace: string, name: string): string => `system:serviceaccount:${namespace}:${name}`

const RENEW_HINT = 'create another with kubectl create token'

/** Converts jose's validation errors to `InvalidTokenError`. Other errors pass through. */
function toInvalidTokenError(error: unknown): unknown {
  const { code, claim, payload } = error as { code?: string; claim?: string; payload?: { exp?: number; nbf?: number } }
  const time = (seconds = 0) => new Date(seconds * 1000).toISOString()
  if (!code?.startsWith('ERR_J')) return error
  if (code === 'ERR_JWT_EXPIRED') return refuse(`the token expired at ${time(payload?.exp)}; ${RENEW_HINT}`)
  if (claim === 'nbf')
    return refuse(`the token is not valid before ${time(payload?.nbf)}; check the clocks of the hosts`)
  if (code === 'ERR_JOSE_ALG_NOT_ALLOWED')
    return refuse(`only tokens signed with ${ALGORITHM} are accepted; ${RENEW_HINT}`)
  return refuse(`the token was not signed by this installation; ${RENEW_HINT}`)
}

const refuse = (why: string): InvalidTokenError => new InvalidTokenError(`Unauthorized: ${why}`)

/** An object that a token references. */
export interface BoundObjectState {
  readonly uid: string
  /** The deletionTimestamp, if set. */
  readonly deletedMs: number | undefined
}

export type FindBoundObject = (
  kind: 'ServiceAccount' | 'Pod' | 'Secret' | 'Node',
  namespace: string | undefined,
  name: string,
) => BoundObjectState | undefined

/** Returns the token's identity and which of `audiences` it is valid for. Throws `InvalidTokenError`. */
export function authenticateServiceAccount(
  claims: TokenClaims,
  find: FindBoundObject,
  nowMs: number,
  audiences: readonly string[] = [API_AUDIENCE],
): Credential & { readonly audiences: readonly string[] } {
  const { aud, 'kubernetes.io': holder } = claims
  const granted = new Set(aud)
  const shared = audiences.filter((one) => granted.has(one))
  if (shared.length === 0) throw refuse(`the token is for ${aud.join(', ')}, not for ${audiences.join(', ')}`)
  const { namespace, serviceaccount, pod, secret, node, requester } = holder
  if (requester) checkRequester(requester, find)
  const endMsWith = (kind: Parameters<FindBoundObject>[0], { name, uid }: ObjectId): number => {
    const scope = kind === 'Node' ? undefined : namespace
    const found = find(kind, scope, name)
    const { deletedMs = Number.POSITIVE_INFINITY } = found ?? {}
    const endMs = deletedMs + LEEWAY_SECONDS * 1000
    if (found?.uid === uid && nowMs < endMs) return endMs
    throw refuse(`the ${kind} ${scope ? `${scope}/` : ''}${name} that the token belongs to was deleted`)
  }
  const expiresAtMs = Math.min(
    expiryMs(claims),
    endMsWith('ServiceAccount', serviceaccount),
    pod ? endMsWith('Pod', pod) : Number.POSITIVE_INFINITY,
    secret ? endMsWith('Secret', secret) : Number.POSITIVE_INFINITY,
    node && !pod ? endMsWith('Node', node) : Number.POSITIVE_INFINITY,
  )
  const identity = identities.get(claims) ?? identityOf(claims)
  identities.set(claims, identity)
  return { identity, audiences: shared, expiresAtMs }
}

function checkRequester({ user, secretName }: TokenHolder, find: FindBoundObject): void {
  const secret = find('Secret', TOKEN_NAMESPACE, secretName)
  if (secret === undefined || secret.deletedMs !== undefined)
    throw refuse(`the token was requested by ${user}, whose kubeconfig was revoked; ${RENEW_HINT}`)
}

/** The authorizer caches by identity, so all requests with one token share it. */
const identities = new WeakMap<TokenClaims, Identity>()

function identityOf({ jti, 'kubernetes.io': holder }: TokenClaims): Identity {
  const { namespace, serviceaccount, pod, secret, node, requester } = holder
  const extra = {
    'authentication.kubernetes.io/credential-id': [`JTI=${jti}`],
    ...(pod && {
      'authentication.kubernetes.io/pod-name': [pod.name],
      'authentication.kubernetes.io/pod-uid': [pod.uid],
    }),
    ...(node && { 'authentication.kubernetes.io/node-name': [node.name] }),
    ...(node?.uid && { 'authentication.kubernetes.io/node-uid': [node.uid] }),
  }
  const groups = [...serviceAccountGroups(namespace), AUTHENTICATED_GROUP]
  return {
    user: userOf(namespace, serviceaccount.name),
    groups,
    uid: serviceaccount.uid,
    extra,
    ...(requester && { heldBy: requester }),
    ...(secret && { boundSecret: secret }),
  }
}
