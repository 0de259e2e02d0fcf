/** Authenticates bearer tokens: join tokens, user tokens, OIDC ID tokens and ServiceAccount tokens. */
import type { IncomingMessage } from 'node:http'
import type { Credential } from '../../../crds/access/identity.ts'
import { Node, Pod, Secret, ServiceAccount } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import {
  type AccountTokens,
  authenticateServiceAccount,
  type BoundObjectState,
  type FindBoundObject,
  isJwt,
  type TokenClaims,
} from '../../auth/account-tokens.ts'
import { bearerToken, InvalidTokenError, identifyToken } from '../../auth/bearer.ts'
import type { IdTokens } from '../../auth/oidc/id-tokens.ts'
import { isDeleting } from '../../registry/deletion.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import { unauthorized } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'

export interface TokenCredential extends Credential {
  /** The requested audiences that the token is valid for. Undefined for tokens that are valid only for this API. */
  readonly audiences?: readonly string[]
}

export interface TokenAuthenticator {
  /** Verifies the signature of a JWT. A returned promise must be awaited before `authenticateRequest`. */
  prepare(request: IncomingMessage): Promise<void> | undefined
  /** Returns undefined if the request has no token. Throws 401. */
  authenticateRequest(request: IncomingMessage): TokenCredential | undefined
  /** Rejects with 401. */
  authenticateToken(token: string, audiences?: readonly string[]): Promise<TokenCredential>
}

/** The issuers of signed tokens. */
export interface TokenIssuers {
  readonly accountTokens: AccountTokens
  /** Undefined unless an OIDC provider is configured. */
  readonly idTokens: IdTokens | undefined
}

/**
 * Resolves a verified token. Called for each request, because its bound objects may be deleted. Throws
 * `InvalidTokenError`.
 */
type FindOwner = (audiences?: readonly string[]) => TokenCredential

/** Only reads objects that credentials depend on, because `RevocationWatcher` watches all that are read. */
export function createTokenAuthenticator(
  registry: Pick<Registry, 'find'>,
  { accountTokens, idTokens }: TokenIssuers,
): TokenAuthenticator {
  const find = createBoundObjectLookup(registry)
  const prepared = new WeakMap<IncomingMessage, FindOwner | InvalidTokenError>()
  const ofSecret = (token: string): TokenCredential => {
    const secret = (namespace: string, name: string) => {
      const entry = registry.find({ kind: Secret as Kind, namespace, name })
      // A finalizer must not keep a deleted token valid.
      return entry && !isDeleting(entry) ? objectOf(entry) : undefined
    }
    return identifyToken(token, { secret }, Date.now())
  }
  const ofAccount =
    (claims: TokenClaims): FindOwner =>
    (audiences) =>
      authenticateServiceAccount(claims, find, Date.now(), audiences)
  const fromIdToken =
    (credential: Credential): FindOwner =>
    () =>
      credential
  const read = (token: string): FindOwner | Promise<FindOwner> =>
    idTokens?.isFromProvider(token)
      ? then(idTokens.read(token, Date.now()), fromIdToken)
      : then(accountTokens.read(token, Date.now()), ofAccount)
  return {
    prepare: (request) => {
      const bearer = bearerOf(request)
      if (!bearer?.isJwt) return undefined
      const owner = read(bearer.token)
      if (!(owner instanceof Promise)) {
        prepared.set(request, owner)
        return undefined
      }
      return owner.catch(expectTokenError).then((outcome) => void prepared.set(request, outcome))
    },
    authenticateRequest: (request) => {
      const token = bearerOf(request)?.token
      if (token === undefined) return undefined
      const owner = prepared.get(request)
      try {
        if (owner instanceof InvalidTokenError) throw owner
        return owner === undefined ? ofSecret(token) : owner()
      } catch (error) {
        throw asStatus(error)
      }
    },
    authenticateToken: async (token, audiences) => {
      try {
        return isJwt(token) ? (await read(token))(audiences) : ofSecret(token)
      } catch (error) {
        throw asStatus(error)
      }
    },
  }
}

interface Bearer {
  readonly header: string
  readonly token: string
  readonly isJwt: boolean
}

/** A connection repeats its header, and a JWT is long. Only the parsing is cached; every request is authenticated. */
const lastBearer = new WeakMap<object, Bearer>()

function bearerOf({ headers: { authorization: header }, socket }: IncomingMessage): Bearer | undefined {
  if (header === undefined) return undefined
  const last = lastBearer.get(socket)
  if (last?.header === header) return last
  const token = bearerToken(header)
  if (token === undefined) return undefined
  const bearer = { header, token, isJwt: isJwt(token) }
  lastBearer.set(socket, bearer)
  return bearer
}

/** Like `Promise.then`, but synchronous for a plain value. */
function then<T, U>(value: T | Promise<T>, transform: (value: T) => U): U | Promise<U> {
  return value instanceof Promise ? value.then(transform) : transform(value)
}

function expectTokenError(error: unknown): InvalidTokenError {
  if (error instanceof InvalidTokenError) return error
  throw error
}

function asStatus(error: unknown): unknown {
  return error instanceof InvalidTokenError ? unauthorized(error.message) : error
}

const BOUND_KINDS = { ServiceAccount, Pod, Secret, Node }

/** Cached per entry, because every request of a ServiceAccount needs it. */
function createBoundObjectLookup(registry: Pick<Registry, 'find'>): FindBoundObject {
  const remembered = new WeakMap<Entry, BoundObjectState>()
  return (kind, namespace, name) => {
    const entry = registry.find({ kind: BOUND_KINDS[kind] as Kind, namespace, name })
    if (entry === undefined) return undefined
    let found = remembered.get(entry)
    if (found === undefined) {
      const { uid = '', deletionTimestamp } = objectOf(entry).metadata
      found = { uid, deletedMs: deletionTimestamp === undefined ? undefined : Date.parse(deletionTimestamp) }
      remembered.set(entry, found)
    }
    return found
  }
}
