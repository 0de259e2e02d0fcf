/** Distinguishes a directory from an empty one that has taken its place. */
import { opendir, stat } from 'node:fs/promises'
import { ignoreErrno } from '../../lib/util/errors.ts'

/** Survives a rename, a reboot and a snapshot of the disk, but not a copy of the files. Undefined if `path` is missing. */
export async function readBirthTime(path: string): Promise<string | undefined> {
  const stats = await stat(path, { bigint: true }).catch(ignoreErrno('ENOENT', 'ENOTDIR'))
  return stats && String(stats.birthtimeNs)
}

/** Whether the path is missing, or is a directory as `mkdir` or `mkfs` leaves it. */
export async function isBlank(path: string): Promise<boolean> {
  const stats = await stat(path).catch(ignoreErrno('ENOENT', 'ENOTDIR'))
  if (stats === undefined) return true
  // `cp -a` and `rsync -a` preserve the modification time, which reveals the copy of a directory that was empty.
  const isCopy = stats.mtimeMs < stats.birthtimeMs
  if (!stats.isDirectory() || isCopy) return false
  for await (const { name } of await opendir(path)) if (name !== 'lost+found') return false
  return true
}
