/** Distinguishes a directory from an empty one that has taken its place. */
import { opendir, stat } from 'node:fs/promises'
import { ignoreErrno } from '../../lib/util/errors.ts'

interface Identity {
  readonly birthTime: string | undefined
  readonly inode?: string | undefined
  readonly mountPoint?: string | undefined
}

/**
 * A mount point and the directory that is mounted on it can be born in the same clock tick. Some file systems renumber
 * their inodes, and a disk can be mounted elsewhere, so either of the two may differ.
 */
export function isSameDirectory(a: Identity, b: Identity): boolean {
  return a.birthTime === b.birthTime && (a.inode === b.inode || a.mountPoint === b.mountPoint)
}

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
  return stats.isDirectory() && !isCopy && !(await hasEntries(path))
}

/** Ignores the entry that `mkfs` creates. */
export async function hasEntries(path: string): Promise<boolean> {
  for await (const { name } of await opendir(path)) if (name !== 'lost+found') return true
  return false
}
