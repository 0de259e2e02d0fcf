/**
 * Completes the revocation of a user's token: deletes the join tokens that were created with it and, if it was the last
 * one, removes the user from all bindings. A finalizer keeps the Secret until then, so any server can resume the work.
 */
import type { Logger } from 'pino'
import { ClusterRoleBinding, RoleBinding, Secret } from '../../crds/index.ts'
import { REVOCATION_FINALIZER } from '../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { TOKEN_NAMESPACE } from '../../lib/domain/access/bootstrap-token.ts'
import { creatorOf, holderOf } from '../../lib/domain/access/user-token.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { recordUserRemoval } from '../registry/history/removed-users.ts'
import { startReconciler } from '../registry/reconciler.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import {
  type Binding,
  hasOtherToken,
  isRevoked,
  isUserSubject,
  listBindingsOf,
  listJoinTokens,
  listUserTokens,
} from './lookup.ts'

/** The returned function stops the loop. */
export function startUserRevocation(registry: Registry, log: Logger): () => Promise<void> {
  const reconcile = async (): Promise<Result> => {
    const revoked = listUserTokens(registry).filter(isRevocationPending)
    await deleteRevokedJoinTokens(registry)
    await attemptAll(revoked, (secret) => completeRevocation(registry, secret, log))
    return DONE
  }
  const watch = registry.feed.cache(Secret)
  return startReconciler({ name: 'user-revocation', log, watch, keyPrefix: `${TOKEN_NAMESPACE}/`, reconcile })
}

/** Rejects only at the end, so that one write that a webhook or policy refuses does not preserve other access. */
async function attemptAll<T>(items: readonly T[], attempt: (item: T) => Promise<void>): Promise<void> {
  const errors: unknown[] = []
  for (const item of items) await attempt(item).catch((error: unknown) => errors.push(error))
  if (errors.length > 0) throw errors[0]
}

function isRevocationPending({ metadata: { deletionTimestamp, finalizers = [] } }: ApiObject): boolean {
  return deletionTimestamp !== undefined && finalizers.includes(REVOCATION_FINALIZER)
}

async function deleteRevokedJoinTokens(registry: Registry): Promise<void> {
  await attemptAll(listJoinTokens(registry), async (secret) => {
    const creator = creatorOf(secret)
    if (creator && isRevoked(registry, creator)) await registry.delete(locateSecret(secret)).catch(ignoreStatus(404))
  })
}

async function completeRevocation(registry: Registry, secret: ApiObject, log: Logger): Promise<void> {
  // If another server has finished meanwhile, the bindings may be those of a new user with the same name.
  const current = registry.find(locateSecret(secret))
  if (current === undefined || !isRevocationPending(objectOf(current))) return
  const holder = holderOf(secret)
  if (holder && !hasOtherToken(registry, holder)) {
    await attemptAll(listBindingsOf(registry, holder.user), async (binding) => {
      await removeSubject(registry, binding, holder.user).catch(ignoreStatus(404))
      const { namespace, name } = binding.metadata
      log.info({ user: holder.user, namespace, binding: name }, 'removed a deleted user from a binding')
    })
    // This comes last, because the deletion of a namespace may have moved a binding into the history meanwhile.
    await recordUserRemoval(registry, holder.user)
  }
  await registry.update(locateSecret(secret), withoutFinalizer, undefined).catch(ignoreStatus(404))
}

/** Rejects with 409 if the binding has changed, so that the pass is repeated. */
async function removeSubject(registry: Registry, binding: Binding, user: string): Promise<void> {
  const { namespace, name, resourceVersion = '', finalizers = [] } = binding.metadata
  const location = { kind: (namespace ? RoleBinding : ClusterRoleBinding) as Kind, namespace, name }
  const subjects = (binding.subjects ?? []).filter((subject) => !isUserSubject(subject, user))
  // A binding that waits for a finalizer would still grant its role.
  if (subjects.length === 0 && finalizers.length === 0)
    await registry.delete(location, { preconditions: { resourceVersion } })
  else await registry.update(location, () => structuredClone({ ...binding, subjects }), undefined)
}

function withoutFinalizer(secret: ApiObject): ApiObject {
  const finalizers = (secret.metadata.finalizers ?? []).filter((name) => name !== REVOCATION_FINALIZER)
  return { ...secret, metadata: { ...secret.metadata, finalizers } }
}

function locateSecret({ metadata }: ApiObject): ObjectLocation {
  return { kind: Secret as Kind, namespace: TOKEN_NAMESPACE, name: metadata.name }
}
