/** Has an owner looked at when it changes, or something that it has, had or could have. */
import type { ApiObject } from '../../../crds/kind.ts'
import { aborted } from '../../../lib/clock.ts'
import { type Informer, keyOf } from '../../../lib/informer.ts'
import type { Runnable } from '../../../lib/runnable.ts'
import type { MutationCache } from '../../mutation-cache.ts'
import { controllerUid } from '../../owner-references.ts'

interface Options<Owner extends ApiObject, Owned extends ApiObject> {
  readonly owners: Pick<Informer<Owner>, 'get' | 'list' | 'subscribe'>
  readonly owned: Pick<Informer<Owned>, 'get' | 'list' | 'subscribe'>
  readonly newest: MutationCache<Owned>
  /** Owners that may want it, where it is nobody's. */
  readonly claimants?: (object: Readonly<Owned>) => readonly Readonly<Owner>[]
  readonly enqueue: (key: string) => void
}

export function followOwned<Owner extends ApiObject, Owned extends ApiObject>(
  options: Options<Owner, Owned>,
): Runnable {
  const { owners, owned, newest, claimants = () => [], enqueue } = options
  const ownerKeys = new Map<string, string>()
  const uids = new Map<string, string>()
  const keyByUid = new Map<string, string>()
  const onOwner = (key: string): void => {
    const uid = owners.get(key)?.metadata.uid
    const before = uids.get(key)
    if (before !== undefined && before !== uid) keyByUid.delete(before)
    if (uid === undefined) uids.delete(key)
    else {
      uids.set(key, uid)
      keyByUid.set(uid, key)
    }
    enqueue(key)
  }
  const onOwned = (key: string): void => {
    newest.changed(key)
    const object = owned.get(key)
    const uid = object && controllerUid(object)
    const [before, now] = [ownerKeys.get(key), uid === undefined ? undefined : keyByUid.get(uid)]
    if (now === undefined) ownerKeys.delete(key)
    else ownerKeys.set(key, now)
    for (const owner of new Set([before, now])) if (owner !== undefined) enqueue(owner)
    if (object && uid === undefined) for (const owner of claimants(object)) enqueue(keyOf(owner))
  }
  return {
    name: 'owners and what they own',
    start: async (signal) => {
      const unsubscribes = [owners.subscribe(onOwner), owned.subscribe(onOwned)]
      newest.reset()
      for (const owner of owners.list()) onOwner(keyOf(owner))
      for (const object of owned.list()) onOwned(keyOf(object))
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
}
