/** Looks up the objects that an object may refer to: those in its namespace, and cluster-scoped ones. */
import type { ApiObject, Beside, Kind } from '../../crds/kind.ts'
import { type Entry, objectOf, type Place } from './entry.ts'
import type { Feed, Freshness } from './feed.ts'

interface Stock {
  readonly feed: Feed
  find(place: Place): Entry | undefined
}

export function beside(registry: Stock, own: string | undefined): Beside {
  const namespaceOf = ({ scope }: Kind) => (scope === 'Cluster' ? undefined : own)
  return {
    find: (kind, name) => {
      const entry = registry.find({ kind, namespace: namespaceOf(kind), name })
      return entry && objectOf(entry)
    },
    list: (kind, isMeant = () => true) =>
      [...registry.feed.cache(kind).entries.from('', `${namespaceOf(kind) ?? '-'}/`)].filter(isMeant).map(objectOf),
  }
}

/**
 * Returns the reason to reject a create, if any. Syncs the cache first, in case another server just created a referent.
 */
export async function join(
  registry: Stock & { readonly fresh: Freshness },
  kind: Kind,
  namespace: string | undefined,
  object: ApiObject,
): Promise<string | undefined> {
  const others = beside(registry, namespace)
  if (kind.join?.(object, others) === undefined) return undefined
  await registry.fresh.ensure()
  return kind.join(object, others)
}
