/** Identifies the PostgreSQL cluster in a volume, because a newly initialized one is too large to look empty. */
import { type FileHandle, open } from 'node:fs/promises'
import { run } from '../../lib/os/command.ts'
import { openEntry, openRoot, pathOf } from '../pods/volumes/handles.ts'
import { WALK_TIMEOUT_MS } from './walk.ts'

/** Deep enough for `SUBPATH/18/docker/global/pg_control`. */
const FIND_CONTROL_FILES = ['-maxdepth', '5', '-xdev', '-path', '*/global/pg_control', '-printf', '%P\\0']
/** The file begins with the system identifier, which `initdb` chooses and all replicas and restores share. */
const ID_BYTES = 8

/**
 * Undefined unless the directories contain exactly one cluster. This shallow search is separate from `survey`, which
 * stats every file and is skipped for dumps.
 */
export async function readDatabaseID(directories: readonly string[], signal: AbortSignal): Promise<string | undefined> {
  const ids = new Set<string | undefined>()
  for (const directory of directories) {
    // The exit code is ignored, because find fails if an entry disappears during its walk.
    const { stdout } = await run('find', [directory, ...FIND_CONTROL_FILES], { timeoutMs: WALK_TIMEOUT_MS, signal })
    for (const path of stdout.split('\0').filter(Boolean)) {
      const root = await openRoot(directory)
      ids.add(await readIdentifier(root, path.split('/')).finally(() => root.close()))
    }
  }
  return ids.size === 1 ? [...ids][0] : undefined
}

/** The application may replace any component of the path, so this follows no symlink and reads only a regular file. */
async function readIdentifier(handle: FileHandle, [name, ...rest]: readonly string[]): Promise<string | undefined> {
  const stats = await handle.stat()
  if (name !== undefined) {
    const entry = stats.isDirectory() ? await openEntry(handle, name) : undefined
    return entry && (await readIdentifier(entry, rest).finally(() => entry.close()))
  }
  if (!stats.isFile()) return undefined
  const file = await open(pathOf(handle))
  const { buffer, bytesRead } = await file.read(Buffer.alloc(ID_BYTES), 0, ID_BYTES, 0).finally(() => file.close())
  return bytesRead === ID_BYTES ? String(buffer.readBigUInt64LE()) : undefined
}
