/** Gives the files of a persistent volume to a pod's `fsGroup`. */
import type { Stats } from 'node:fs'
import { chmod, chown, type FileHandle, opendir } from 'node:fs/promises'
import { openEntry, openRoot, pathOf } from './handles.ts'

const READ_WRITE = 0o660
/** Searchable, and new files inherit the group. */
const DIRECTORY = 0o2110
/** Each level holds two descriptors open. */
const MAX_DEPTH = 256

/** With the policy `OnRootMismatch`, a volume whose root directory is already correct is not traversed. */
export async function applyFsGroup(path: string, group: number, policy: string | undefined): Promise<void> {
  const root = await openRoot(path)
  try {
    if (policy !== 'OnRootMismatch' || !isApplied(await root.stat(), group)) await apply(root, group, 0)
  } finally {
    await root.close()
  }
}

function wantedMode(stats: Stats): number {
  return (stats.mode & 0o7777) | READ_WRITE | (stats.isDirectory() ? DIRECTORY : 0)
}

function isApplied(stats: Stats, group: number): boolean {
  return stats.gid === group && (stats.mode & 0o7777) === wantedMode(stats)
}

/** Changes a directory after its contents, so that `OnRootMismatch` resumes a traversal that was interrupted. */
async function apply(file: FileHandle, group: number, depth: number): Promise<void> {
  const stats = await file.stat()
  if (stats.isSymbolicLink()) return
  if (stats.isDirectory()) {
    if (depth === MAX_DEPTH) throw new Error(`cannot apply fsGroup: directories are nested more than ${depth} deep`)
    // latin1 preserves the bytes of names that are not UTF-8.
    for await (const { name } of await opendir(pathOf(file), { encoding: 'latin1' })) {
      const entry = await openEntry(file, Buffer.from(name, 'latin1'))
      if (entry) await apply(entry, group, depth + 1).finally(() => entry.close())
    }
  }
  if (isApplied(stats, group)) return
  await chown(pathOf(file), -1, group)
  await chmod(pathOf(file), wantedMode(stats))
}
