/** Recognizes by their files the replicated databases that need special handling in a backup or restore. */
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'

export const ETCD_DATABASE = 'member/snap/db'
export const GALERA_STATE = 'grastate.dat'

/** A data directory is near the top of its volume, as in `data` or `etcd/default.etcd`. */
const MAX_DEPTH = 2

/** Resolves with the path, relative to the volume, of a data directory's file. */
export async function findDataFile(volume: string, file: string, depth = MAX_DEPTH): Promise<string | undefined> {
  // A running application may remove a directory during the search.
  const stats = await lstat(join(volume, file)).catch(() => undefined)
  if (stats?.isFile()) return file
  if (depth === 0) return undefined
  const entries = await readdir(volume, { withFileTypes: true }).catch(() => [])
  for (const { name } of entries.filter((entry) => entry.isDirectory())) {
    const found = await findDataFile(join(volume, name), file, depth - 1)
    if (found !== undefined) return join(name, found)
  }
  return undefined
}
