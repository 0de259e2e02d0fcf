/** Authenticates join tokens and user tokens, which are stored in Secrets. */

import { AUTHENTICATED_GROUP, type Credential } from '../../crds/access/identity.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import {
  BOOTSTRAPPERS_GROUP,
  hasExpired,
  parseToken,
  readTokenSecret,
  TOKEN_NAMESPACE,
  tokenSecretName,
} from '../../lib/domain/access/bootstrap-token.ts'
import { parseUserToken, userOf, userTokenName } from '../../lib/domain/access/user-token.ts'
import { checkClock } from '../../lib/time/clock.ts'

export interface BearerDeps {
  /** Looks up a Secret. Must not block. */
  readonly secret: (namespace: string, name: string) => ApiObject | undefined
}

/** A rejected token. The message is sent to the client. */
export class InvalidTokenError extends Error {}

const BEARER = /^Bearer +(\S+) *$/i

export function bearerToken(authorization: string | undefined): string | undefined {
  return authorization === undefined ? undefined : BEARER.exec(authorization)?.[1]
}

/** Throws `InvalidTokenError`. */
export function identifyToken(token: string, { secret }: BearerDeps, nowMs: number): Credential {
  const userToken = parseUserToken(token)
  if (userToken !== undefined) {
    const secretName = userTokenName(userToken.id)
    const held = secret(TOKEN_NAMESPACE, secretName)
    const user = held && userOf(held, userToken.secret)
    if (user !== undefined) {
      const identity = { user, groups: [AUTHENTICATED_GROUP], heldBy: { user, secretName } }
      return { identity, expiresAtMs: Number.POSITIVE_INFINITY }
    }
    throw new InvalidTokenError(
      'Unauthorized: this user token is not valid or was revoked; ask an administrator for a new kubeconfig',
    )
  }
  const parts = parseToken(token)
  if (parts === undefined) throw new InvalidTokenError('Unauthorized: the token format is not recognized')
  const { id } = parts
  const found = secret(TOKEN_NAMESPACE, tokenSecretName(id))
  const stored = found && readTokenSecret(found)
  if (!stored?.authenticates || !stored.matchesSecret(parts.secret))
    throw new InvalidTokenError(
      `Unauthorized: the token ${id} is not valid: it was mistyped or revoked; create another with flotilla token create`,
    )
  if (hasExpired(stored, nowMs)) throw new InvalidTokenError(expiredMessage(id, stored.expiresAt))
  const groups = [BOOTSTRAPPERS_GROUP, ...stored.groups, AUTHENTICATED_GROUP]
  const expiresAtMs = stored.expiresAt?.getTime() ?? Number.POSITIVE_INFINITY
  return { identity: { user: `system:bootstrap:${id}`, groups }, expiresAtMs }
}

function expiredMessage(id: string, expiresAt: Date | undefined): string {
  const since = expiresAt && !Number.isNaN(expiresAt.getTime()) ? ` at ${expiresAt.toISOString()}` : ''
  return `Unauthorized: the token ${id} expired${since}; create another with flotilla token create, or ${checkClock('the server')}`
}
