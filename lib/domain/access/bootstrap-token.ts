/**
 * Join tokens for machines and servers. Each is stored in kubeadm's format, as the Secret
 * `kube-system/bootstrap-token-<id>`, so that its tools can list and revoke them. For tokens that Flotilla creates,
 * only a hash of the secret part is stored.
 */

import { createHash, randomInt, timingSafeEqual } from 'node:crypto'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Secret } from '../../../crds/kubernetes/index.ts'

export const TOKEN_NAMESPACE = 'kube-system'
export const TOKEN_TYPE = 'bootstrap.kubernetes.io/token'
export const BOOTSTRAPPERS_GROUP = 'system:bootstrappers'
/** Groups that determine the role in which a token's holder may join without manual approval. */
export const MACHINE_BOOTSTRAPPERS_GROUP = `${BOOTSTRAPPERS_GROUP}:flotilla:machines`
export const SERVER_BOOTSTRAPPERS_GROUP = `${BOOTSTRAPPERS_GROUP}:flotilla:servers`

/** The hosts that a token with these groups admits. Undefined if an administrator must approve each request. */
export function admittedHosts(groups: readonly string[]): 'servers' | 'machines' | undefined {
  if (groups.includes(SERVER_BOOTSTRAPPERS_GROUP)) return 'servers'
  return groups.includes(MACHINE_BOOTSTRAPPERS_GROUP) ? 'machines' : undefined
}

const NAME_PREFIX = 'bootstrap-token-'
const ALPHABET = 'abcdefghijklmnopqrstuvwxyz0123456789'

export interface TokenParts {
  readonly id: string
  readonly secret: string
}

/**
 * Returns a parser and a generator for tokens of the form `ID.SECRET`. The parser returns undefined for invalid input.
 */
export function createTokenFormat(idLength: number, secretLength: number) {
  const pattern = new RegExp(`^([a-z0-9]{${idLength}})\\.([a-z0-9]{${secretLength}})$`)
  return {
    parse: (token: string): TokenParts | undefined => {
      const [, id, secret] = pattern.exec(token) ?? []
      return id === undefined || secret === undefined ? undefined : { id, secret }
    },
    make: (): TokenParts => ({ id: randomText(idLength), secret: randomText(secretLength) }),
  }
}

/** The lengths match kubeadm's. */
export const { parse: parseToken, make: newToken } = createTokenFormat(6, 16)

function randomText(length: number): string {
  return Array.from({ length }, () => ALPHABET[randomInt(ALPHABET.length)]).join('')
}

export const tokenSecretName = (id: string): string => NAME_PREFIX + id

export interface BootstrapTokenOptions {
  readonly expiresAt: Date | undefined
  /** Undefined means unlimited. */
  readonly uses: number | undefined
  readonly groups: readonly string[]
  readonly description?: string | undefined
}

export function tokenSecret({ id, secret }: TokenParts, terms: BootstrapTokenOptions): Secret {
  const { expiresAt, uses, groups, description } = terms
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: tokenSecretName(id), namespace: TOKEN_NAMESPACE },
    type: TOKEN_TYPE,
    stringData: {
      'token-id': id,
      'token-secret-sha256': hashOf(secret),
      'usage-bootstrap-authentication': 'true',
      'auth-extra-groups': groups.join(','),
      ...(expiresAt && { expiration: expiresAt.toISOString().replace(/\.\d+Z$/, 'Z') }),
      ...(uses !== undefined && { uses: String(uses) }),
      ...(description !== undefined && { description }),
    },
  }
}

export interface StoredToken {
  readonly id: string
  readonly groups: readonly string[]
  readonly description: string | undefined
  /** An Invalid Date if the value cannot be parsed, in which case the token counts as expired. */
  readonly expiresAt: Date | undefined
  readonly uses: number | undefined
  /** UIDs of the certificate requests approved with this token. */
  readonly usedBy: readonly string[]
  readonly authenticates: boolean
  matchesSecret(secret: string): boolean
}

/** Returns undefined if the Secret is not a bootstrap token. */
export function readTokenSecret(object: ApiObject): StoredToken | undefined {
  const data = (object.data ?? {}) as Record<string, string>
  const text = (key: string) => (data[key] === undefined ? undefined : Buffer.from(data[key], 'base64').toString())
  const id = text('token-id')
  if (object.type !== TOKEN_TYPE || id === undefined || object.metadata.name !== tokenSecretName(id)) return undefined
  const [expiration, uses] = [text('expiration'), text('uses')]
  const expected = text('token-secret-sha256') ?? hashOf(text('token-secret') ?? '')
  return {
    id,
    groups: listOf(text('auth-extra-groups')).filter((group) => group.startsWith(`${BOOTSTRAPPERS_GROUP}:`)),
    description: text('description'),
    expiresAt: expiration === undefined ? undefined : new Date(expiration),
    uses: uses === undefined ? undefined : Number(uses),
    usedBy: listOf(text('used-by')),
    authenticates: text('usage-bootstrap-authentication') === 'true',
    matchesSecret: (secret) => isEqualConstantTime(hashOf(secret), expected),
  }
}

export function hasExpired({ expiresAt }: Pick<StoredToken, 'expiresAt'>, nowMs: number): boolean {
  return expiresAt !== undefined && !(expiresAt.getTime() > nowMs)
}

/** Records that the request `uid` was approved with the token. Idempotent. */
export function recordTokenUse(object: ApiObject, uid: string): ApiObject {
  const usedBy = readTokenSecret(object)?.usedBy ?? []
  if (usedBy.includes(uid)) return object
  const text = [...usedBy, uid].join(',')
  return { ...object, data: { ...(object.data as object), 'used-by': Buffer.from(text).toString('base64') } }
}

function listOf(text = ''): string[] {
  return text.split(',').filter((one) => one !== '')
}

export function hashOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex')
}

export function isEqualConstantTime(one: string, other: string): boolean {
  const [a, b] = [Buffer.from(one), Buffer.from(other)]
  return a.length === b.length && timingSafeEqual(a, b)
}
