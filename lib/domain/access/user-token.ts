/**
 * User tokens. The hash of each is stored in the Secret `kube-system/user-token-<id>`; deleting the Secret revokes it.
 */

import type { TokenHolder } from '../../../crds/access/identity.ts'
import { CREATOR_ANNOTATION, REVOCATION_FINALIZER, USER_TOKEN_TYPE } from '../../../crds/keys/access.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Secret } from '../../../crds/kubernetes/index.ts'
import { createTokenFormat, hashOf, isEqualConstantTime, TOKEN_NAMESPACE, type TokenParts } from './bootstrap-token.ts'

const NAME_PREFIX = 'user-token-'
/** Excludes colons, which are reserved for system identities. */
const USER = /^[A-Za-z0-9][\w.@+-]{0,127}$/

export const { parse: parseUserToken, make: newUserToken } = createTokenFormat(8, 32)

export const isUserName = (name: string): boolean => USER.test(name)

export const userTokenName = (id: string): string => NAME_PREFIX + id

/** The binding that `flotilla user create` writes. */
export const userBindingName = (user: string): string => `flotilla:user:${user}`

export function userTokenSecret({ id, secret }: TokenParts, user: string, namespace: string): Secret {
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

/** Undefined unless the Secret is a user token, and is stored where the server looks for one. */
export function holderOf(secret: ApiObject): TokenHolder | undefined {
  const { namespace, name } = secret.metadata
  const user = namespace === TOKEN_NAMESPACE && name.startsWith(NAME_PREFIX) ? userOf(secret) : undefined
  return user === undefined ? undefined : { user, secretName: name }
}

/** Drops the hash, because a server of release 0.4.0 accepts the token of a terminating Secret. */
export function markRevoked(secret: ApiObject): ApiObject {
  const { 'token-sha256': _hash, ...data } = secret.data as Record<string, string>
  const finalizers = [...new Set([...(secret.metadata.finalizers ?? []), REVOCATION_FINALIZER])]
  return { ...secret, metadata: { ...secret.metadata, finalizers }, data }
}

export function creatorOf({ metadata }: Pick<ApiObject, 'metadata'>): TokenHolder | undefined {
  const [user, secretName] = metadata.annotations?.[CREATOR_ANNOTATION]?.split('/') ?? []
  return user && secretName ? { user, secretName } : undefined
}

export function setCreator({ metadata }: ApiObject, creator: TokenHolder | undefined): void {
  if (creator)
    metadata.annotations = { ...metadata.annotations, [CREATOR_ANNOTATION]: `${creator.user}/${creator.secretName}` }
  else delete metadata.annotations?.[CREATOR_ANNOTATION]
}
