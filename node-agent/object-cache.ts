/**
 * Caches this machine's objects on disk, one file each, so that it can start them without a server.
 *
 * A copy is durable before it is acted on: it is written to a temporary file, fsynced and renamed, and the directory is
 * fsynced once per batch. A file truncated by a power loss never has the final name.
 */
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ApiObject } from '../crds/kind/kind.ts'
import { forEachConcurrently } from '../lib/async/concurrently.ts'
import { removeDurable, replaceSynced, syncDirectory } from '../lib/os/durable-file.ts'
import { listIfExists } from '../lib/os/files.ts'

export interface ObjectCache<T extends ApiObject> {
  /** Returns all objects by UID. Unreadable files are reported to `onDamaged` and left in place. */
  load(onDamaged: (file: string, error: unknown) => void): Promise<ReadonlyMap<string, T>>
  /** Resolves once all objects are durable. If it rejects, none of them may be acted on. */
  save(objects: readonly T[]): Promise<void>
  remove(uids: readonly string[]): Promise<void>
}

const UID = /^[0-9A-Za-z-]{1,64}$/

/** Copies of one kind in `<dataDir>/agent/objects/<kind>`. */
export function openObjectCache<T extends ApiObject>(dataDir: string, kind: string): ObjectCache<T> {
  const directory = join(dataDir, 'agent', 'objects', kind)
  return {
    load: (onDamaged) => load<T>(directory, onDamaged),
    save: async (objects) => {
      if (objects.length === 0) return
      await mkdir(directory, { recursive: true, mode: 0o700 })
      await forEachConcurrently(objects, objects.length, (object) =>
        replaceSynced(fileOf(directory, object.metadata.uid), JSON.stringify(object)),
      )
      await syncDirectory(directory)
    },
    remove: async (uids) => {
      await Promise.all(uids.map((uid) => removeDurable(fileOf(directory, uid))))
    },
  }
}

async function load<T extends ApiObject>(
  directory: string,
  onDamaged: (file: string, error: unknown) => void,
): Promise<ReadonlyMap<string, T>> {
  const copies = new Map<string, T>()
  const files = await listIfExists(directory).catch((error: unknown) => {
    onDamaged(directory, error)
    return []
  })
  for (const file of files.filter((name) => name.endsWith('.json')).toSorted()) {
    try {
      const object = JSON.parse(await readFile(join(directory, file), 'utf8')) as T
      if (!isComplete(object)) throw new Error('the object is incomplete')
      if (object.metadata.uid !== undefined) copies.set(object.metadata.uid, object)
    } catch (error) {
      onDamaged(join(directory, file), error)
    }
  }
  return copies
}

function isComplete({ kind, metadata, spec }: ApiObject): boolean {
  const needsSpec = kind === 'Unit' || kind === 'Pod'
  return typeof metadata.name === 'string' && (!needsSpec || Boolean(spec))
}

/** The UID comes from the server and becomes a file name, so it is validated. */
function fileOf(directory: string, uid: string | undefined): string {
  if (uid === undefined || !UID.test(uid)) throw new Error(`not a uid: ${JSON.stringify(uid)}`)
  return join(directory, `${uid}.json`)
}
