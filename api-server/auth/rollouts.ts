/** Lets the controller of Rollouts act as the creator of a running one, for as long as that user has access. */
import type { Identity } from '../../crds/access/identity.ts'
import { Rollout, Secret, ServiceAccount } from '../../crds/index.ts'
import type { ApiObject, Author, Kind, Metadata } from '../../crds/kind/kind.ts'
import { TOKEN_NAMESPACE } from '../../lib/domain/access/bootstrap-token.ts'
import { userOf } from '../../lib/domain/access/user-token.ts'
import { serviceAccountOf } from '../../lib/domain/rbac/policy.ts'
import { isFinished } from '../../lib/domain/rollouts/state.ts'
import type { Authorizer } from './rbac/authorizer.ts'

export type FindObject = (kind: Kind, namespace: string | undefined, name: string) => Readonly<ApiObject> | undefined

/** Fleet-wide. The controllers and the administrators have it. */
export const RUN_ROLLOUTS = { verb: 'impersonate', group: Rollout.group, resource: Rollout.plural } as const

export function mayRunRollouts(authorizer: Pick<Authorizer, 'decide'>, identity: Identity): boolean {
  return authorizer.decide(identity, RUN_ROLLOUTS).allowed
}

/** Undefined unless the Rollout exists and has not ended. */
export function findCreator({ namespace, name, uid }: Metadata, find: FindObject): Author | undefined {
  const rollout = find(Rollout, namespace, name) as Rollout | undefined
  if (rollout === undefined || rollout.metadata.uid !== uid || isFinished(rollout)) return undefined
  return rollout.spec.creator
}

/**
 * Whether the user's token or ServiceAccount was deleted. The expiry of a token and the end of its pod do not count,
 * because a Rollout is meant to outlast the job that has created it.
 */
export function isRevoked({ user, uid, heldBy, boundSecret }: Identity, find: FindObject): boolean {
  const findLive: FindObject = (...location) => {
    const object = find(...location)
    return object?.metadata.deletionTimestamp ? undefined : object
  }
  if (heldBy !== undefined) {
    const token = findLive(Secret, TOKEN_NAMESPACE, heldBy.secretName)
    if (token === undefined || userOf(token) !== heldBy.user) return true
  }
  const account = serviceAccountOf(user)
  if (account === undefined || uid === undefined) return false
  if (boundSecret && findLive(Secret, account.namespace, boundSecret.name)?.metadata.uid !== boundSecret.uid)
    return true
  return findLive(ServiceAccount, account.namespace, account.name)?.metadata.uid !== uid
}
