/**
 * Caches this machine's objects on disk, one file each, so that it can start them without a server. A copy is durable
 * before it is acted on.
 */
import type { ApiObject } from '../crds/kind/kind.ts'
import type { OBJECT_TYPES } from './records/catalog.ts'
import { looseJson } from './records/formats.ts'
import { openRecords } from './records/store.ts'

export interface ObjectCache<T extends ApiObject> {
  /** Returns all intact objects by UID. `validate` rejects a damaged one by throwing or returning false. */
  load(validate?: (object: T) => unknown): Promise<ReadonlyMap<string, T>>
  /** Resolves once all objects are durable. If it rejects, none of them may be acted on. */
  save(objects: readonly T[]): Promise<void>
  remove(uids: readonly string[]): Promise<void>
}

const UID = /^[0-9A-Za-z-]{1,64}$/

export function openObjectCache<T extends ApiObject>(dataDir: string, kind: keyof typeof OBJECT_TYPES): ObjectCache<T> {
  const records = openRecords(dataDir, kind, looseJson<T>())
  return {
    load: async (validate) => {
      const format = looseJson((object: T) => isComplete(object) && validate?.(object))
      const objects = await openRecords(dataDir, kind, format).readAll()
      return new Map(objects.map((object) => [object.metadata.uid ?? '', object]))
    },
    save: async (objects) => records.writeAll(new Map(objects.map((object) => [nameOf(object.metadata.uid), object]))),
    remove: async (uids) => {
      await Promise.all(uids.map((uid) => records.file(nameOf(uid)).remove()))
    },
  }
}

function isComplete({ kind, metadata, spec }: ApiObject): boolean {
  const needsSpec = kind === 'Unit' || kind === 'Pod'
  return typeof metadata.name === 'string' && metadata.uid !== undefined && (!needsSpec || Boolean(spec))
}

/** The UID comes from the server and becomes a file name, so it is validated. */
function nameOf(uid: string | undefined): string {
  if (uid === undefined || !UID.test(uid)) throw new Error(`not a uid: ${JSON.stringify(uid)}`)
  return uid
}
