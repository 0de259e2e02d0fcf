/** Resolves the user that the controller of Rollouts impersonates to the creator of that Rollout. */
import type { ApiObject, Metadata } from '../../../crds/kind/kind.ts'
import { type FindObject, findCreator, isRevoked } from '../../auth/rollouts.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import { unauthorized, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Caller } from '../request.ts'

/** Every request of a Rollout needs these objects. */
const parsed = new WeakMap<Entry, ApiObject>()

/** Throws 401 once the creator's access has ended. */
export function callAsCreator(registry: Pick<Registry, 'find'>, rollout: Metadata): Caller {
  const find: FindObject = (kind, namespace, name) => {
    const entry = registry.find({ kind, namespace, name })
    if (entry !== undefined && !parsed.has(entry)) parsed.set(entry, objectOf(entry))
    return entry && parsed.get(entry)
  }
  const creator = findCreator(rollout, find)
  // Another server may just have created it, so the controller tries again.
  if (creator === undefined) throw unavailable(`the Rollout ${rollout.namespace}/${rollout.name} is not running`)
  const { impersonatedBy, ...identity } = creator
  if (isRevoked(identity, find)) throw unauthorized(`Unauthorized: the access of ${identity.user} was revoked`)
  return impersonatedBy === undefined
    ? { identity }
    : { identity, impersonatedBy: { user: impersonatedBy, groups: [] } }
}
