import type { Kind } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { Draft } from '../../../lib/client/client.ts'
import type { User } from './user.ts'
import { eventually } from './waits.ts'

/** Creates or patches the object. If it is being deleted, waits for that first. */
export async function applyObject<K extends Kind>(user: User, kind: K, draft: Draft<K>): Promise<void> {
  const { name = '', namespace = '' } = draft.metadata
  await eventually(`the deletion of ${name}`, async () => {
    const stored = await user.get(kind as Kind, name, { namespace }).catch(ignoreApiError(404))
    if (stored?.metadata.deletionTimestamp) return false
    await (stored ? user.patch(kind, name, { namespace, type: 'merge', body: draft }) : user.create(kind, draft))
    return true
  })
}
