/** Finds the UID of an object's namespace. History is filed under it, so a recreated namespace inherits none. */
import { Namespace } from '../crds/index.ts'
import type { ApiObject, Kind } from '../crds/kind/kind.ts'
import { ignoreApiError } from '../lib/client/api-error.ts'
import type { ApiClient } from '../lib/client/client.ts'
import { versionOf } from '../lib/client/informer.ts'

export interface NamespaceUids {
  /** Undefined until `update` has confirmed the namespace. */
  get(object: ApiObject): string | undefined
  /** Looks up the namespaces of new objects, and forgets the objects that are not listed. */
  update(objects: readonly ApiObject[], signal: AbortSignal): Promise<void>
}

export function createNamespaceUids(client: ApiClient, kind: Kind): NamespaceUids {
  /** By the object's UID. The value is undefined if the object was deleted before the lookup. */
  const known = new Map<string | undefined, string | undefined>()
  const update: NamespaceUids['update'] = async (objects, signal) => {
    const listed = new Set(objects.map(({ metadata }) => metadata.uid))
    for (const uid of known.keys()) if (!listed.has(uid)) known.delete(uid)
    const namespaces = new Map<string, Namespace | undefined>()
    for (const object of objects) {
      const { uid, namespace: name = '' } = object.metadata
      if (known.has(uid)) continue
      const namespace =
        namespaces.get(name) ?? (await client.get(Namespace, name, { signal }).catch(ignoreApiError(404)))
      namespaces.set(name, namespace)
      const isOwn = namespace && (await isInNamespace({ client, signal }, kind, object, namespace))
      known.set(uid, isOwn ? namespace.metadata.uid : undefined)
    }
  }
  return { get: ({ metadata }) => known.get(metadata.uid), update }
}

/**
 * Whether `namespace`, which was read after `object`, is the object's own and not a successor with the same name. A
 * namespace outlives its objects, so it is if both existed at the same time.
 */
export async function isInNamespace(
  { client, signal }: { readonly client: ApiClient; readonly signal: AbortSignal },
  kind: Kind,
  object: ApiObject,
  namespace: Readonly<Namespace>,
): Promise<boolean> {
  if (versionOf(namespace) < versionOf(object)) return true
  const current = await client
    .get(kind, object.metadata.name, { namespace: namespace.metadata.name, signal })
    .catch(ignoreApiError(404))
  return current?.metadata.uid === object.metadata.uid
}
