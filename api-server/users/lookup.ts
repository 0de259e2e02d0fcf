/** Finds users, their bindings and the credentials that they created, in the watch cache. */

import type { TokenHolder } from '../../crds/access/identity.ts'
import { ClusterRoleBinding, RoleBinding, Secret } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { TOKEN_NAMESPACE, TOKEN_TYPE, tokenSecretName } from '../../lib/domain/access/bootstrap-token.ts'
import { userOf, userTokenName } from '../../lib/domain/access/user-token.ts'
import type { BindingObject, Subject } from '../../lib/domain/rbac/policy.ts'
import { isDeleting } from '../registry/deletion.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'

export type Binding = ApiObject & BindingObject

function listObjects(registry: Registry, kind: Kind, keyPrefix = ''): ApiObject[] {
  return [...registry.feed.cache(kind).entries.from('', keyPrefix)].map((entry) => objectOf(entry))
}

/** Includes those whose revocation is in progress. */
export function listUserTokens(registry: Registry): ApiObject[] {
  return listObjects(registry, Secret as Kind, `${TOKEN_NAMESPACE}/${userTokenName('')}`)
}

export function listValidUserTokens(registry: Registry): ApiObject[] {
  return listUserTokens(registry).filter(({ metadata }) => metadata.deletionTimestamp === undefined)
}

export function listJoinTokens(registry: Registry): ApiObject[] {
  const secrets = listObjects(registry, Secret as Kind, `${TOKEN_NAMESPACE}/${tokenSecretName('')}`)
  return secrets.filter(({ type, metadata }) => type === TOKEN_TYPE && metadata.deletionTimestamp === undefined)
}

export function isRevoked(registry: Registry, { secretName }: TokenHolder): boolean {
  const entry = registry.find({ kind: Secret as Kind, namespace: TOKEN_NAMESPACE, name: secretName })
  return entry === undefined || isDeleting(entry)
}

/** A user exists as long as one of their tokens does. */
export function hasOtherToken(registry: Registry, { user, secretName }: TokenHolder): boolean {
  return listValidUserTokens(registry).some((secret) => userOf(secret) === user && secret.metadata.name !== secretName)
}

export function isUserSubject({ kind, name }: Subject, user: string): boolean {
  return kind === 'User' && name === user
}

export function listBindingsOf(registry: Registry, user: string): Binding[] {
  return [ClusterRoleBinding, RoleBinding]
    .flatMap((kind) => listObjects(registry, kind as Kind) as Binding[])
    .filter(({ subjects = [] }) => subjects.some((subject) => isUserSubject(subject, user)))
}
