/** Clones (reflinks), which XFS and btrfs create without copying data, but only within one file system. */
import { constants, copyFile, type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * `direct`: files can be cloned into the scratch directory. `anonymous`: only into files without a name, because the
 * volume has a file system to itself. The application cannot see those, and a crash leaves none behind.
 */
export type Cloning = 'direct' | 'anonymous' | 'none'

/** Linux; Node.js does not export it. */
const O_TMPFILE = 0o20_000_000 | constants.O_DIRECTORY

export function openAnonymousFile(directory: string): Promise<FileHandle> {
  return open(directory, O_TMPFILE | constants.O_RDWR, 0o600)
}

/** A path by which a child process can open the file. */
export function anonymousPath(file: FileHandle): string {
  return `/proc/${process.pid}/fd/${file.fd}`
}

export async function probeCloning(source: string, scratch: string): Promise<Cloning> {
  let original: FileHandle | undefined
  let clone: FileHandle | undefined
  try {
    original = await openAnonymousFile(source)
    await original.write('probe')
    if (await tryClone(anonymousPath(original), join(scratch, 'probe'))) return 'direct'
    clone = await openAnonymousFile(source)
    return (await tryClone(anonymousPath(original), anonymousPath(clone))) ? 'anonymous' : 'none'
  } catch {
    return 'none' // the volume is full or read-only, or does not support anonymous files
  } finally {
    await original?.close()
    await clone?.close()
  }
}

function tryClone(from: string, to: string): Promise<boolean> {
  return copyFile(from, to, constants.COPYFILE_FICLONE_FORCE).then(
    () => true,
    () => false,
  )
}
