/** A source over objects that have already been read. */

import { type Handle, type ObjectSource, objectKey } from '../../../../api-server/diagnosis/source.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { toJson } from '../../../../lib/encoding/json.ts'

interface MemoryHandle extends Handle {
  readonly object: ApiObject
}

export function createMemorySource(kinds: readonly Kind[], objects: readonly ApiObject[]): ObjectSource {
  const byKind = new Map<string, Map<string, MemoryHandle>>()
  const entriesOf = ({ apiVersion, kind }: Pick<ApiObject, 'apiVersion' | 'kind'>): Map<string, MemoryHandle> => {
    const entries = byKind.get(`${apiVersion} ${kind}`) ?? new Map<string, MemoryHandle>()
    byKind.set(`${apiVersion} ${kind}`, entries)
    return entries
  }
  for (const object of objects) {
    const { namespace, name } = object.metadata
    const key = objectKey(namespace, name)
    entriesOf(object).set(key, { key, namespace, name, object })
  }
  const read = (handle: Handle): ApiObject => (handle as MemoryHandle).object
  return {
    kinds: () => kinds,
    storedKinds: () => kinds.filter(({ view }) => view === undefined),
    count: (kind) => entriesOf(kind).size,
    list: (kind, namespace) => [...entriesOf(kind).values()].filter((one) => !namespace || one.namespace === namespace),
    find: (kind, key) => entriesOf(kind).get(key),
    read,
    readStatus: (handle) => read(handle).status,
    readGeneration: (handle) => read(handle).metadata.generation ?? 0,
    readManagedFields: (handle) => read(handle).metadata.managedFields,
    readLabels: (handle) => read(handle).metadata.labels,
    contains: (handle, text) => toJson(read(handle)).includes(text),
    revision: () => 0n,
    changedSince: () => [],
  }
}
