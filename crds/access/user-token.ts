/**
 * User tokens. The hash of each is stored in the Secret `kube-system/user-token-<id>`; deleting the Secret revokes it.
 */

import type { ApiObject } from '../kind/kind.ts'
import { createTokenFormat, hashOf, isEqualConstantTime, type TokenParts } from './bootstrap-token.ts'

export const USER_TOKEN_TYPE = 'flotilla.dev/user-token'
/** When the CA certificate in the user's kubeconfig expires. The token itself does not. */
export const CA_EXPIRY_ANNOTATION = 'flotilla.dev/ca-expiry'
const NAME_PREFIX = 'user-token-'
/** Excludes colons, which are reserved for system identities. */
const USER = /^[A-Za-z0-9][\w.@+-]{0,127}$/

export const { parse: parseUserToken, make: newUserToken } = createTokenFormat(8, 32)

export const isUserName = (name: string): boolean => USER.test(name)

export const userTokenName = (id: string): string => NAME_PREFIX + id

export function userTokenSecret({ id, secret }: TokenParts, user: string, namespace: string): ApiObject {
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: userTokenName(id), namespace },
    type: USER_TOKEN_TYPE,
    stringData: { user, 'token-sha256': hashOf(secret) },
  }
}

/** Returns the token's user. If `secret` is passed, it must match. */
export function userOf(object: ApiObject, secret?: string): string | undefined {
  const data = (object.data ?? {}) as Record<string, string>
  const text = (key: string) => Buffer.from(data[key] ?? '', 'base64').toString()
  const user = text('user')
  if (object.type !== USER_TOKEN_TYPE || !isUserName(user)) return undefined
  return secret === undefined || isEqualConstantTime(hashOf(secret), text('token-sha256')) ? user : undefined
}
