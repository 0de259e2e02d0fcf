/** Moves, copies and searches the directory trees of containers. */
import { existsSync, type Stats } from 'node:fs'
import {
  chmod,
  chown,
  copyFile,
  type FileHandle,
  lchown,
  lstat,
  mkdir,
  open,
  opendir,
  readlink,
  rename,
  rm,
  symlink,
  unlink,
  utimes,
} from 'node:fs/promises'
import { dirname } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { syncDirectory, syncFileSystem } from '../../../lib/os/durable-file.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { openEntry, openRoot, pathOf } from '../volumes/handles.ts'

const COPY_TIMEOUT_MS = 6 * 3_600_000
/** Bounds the open descriptors. */
const MAX_DEPTH = 256
/** latin1 preserves the bytes of names that are not UTF-8. */
const RAW_NAMES = { encoding: 'latin1' } as const

function entryPath(directory: FileHandle, name: string): Buffer {
  return Buffer.from(`${pathOf(directory)}/${name}`, 'latin1')
}

/** No container may have access to either path. `destination` must not exist. */
export async function copyTree(source: string, destination: string): Promise<void> {
  const args = ['--archive', '--reflink=auto', '--no-target-directory', source, destination]
  await runOrThrow('cp', args, { timeoutMs: COPY_TIMEOUT_MS })
}

/** After a crash, each of the two paths is either complete or absent. `destination` must not exist. */
export async function moveTree(source: string, destination: string): Promise<void> {
  await mkdir(dirname(destination), { recursive: true, mode: 0o711 })
  try {
    await rename(source, destination)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EXDEV') throw error
    const draft = `${destination}.draft`
    await removeTree(draft)
    await copyTree(source, draft)
    await syncFileSystem(draft)
    await rename(draft, destination)
    await syncDirectory(dirname(destination))
    await discardTree(source)
  }
  await syncDirectory(dirname(destination))
  await syncDirectory(dirname(source))
}

/** For files that also exist elsewhere, or in an image. */
export function removeTree(directory: string): Promise<void> {
  return rm(directory, { recursive: true, force: true })
}

/** Renames it first, so that a crash cannot leave a part that passes for the whole. */
export async function discardTree(directory: string, erase = removeTree): Promise<void> {
  const discarded = `${directory}.discarded`
  if (existsSync(discarded)) await erase(discarded)
  if (!existsSync(directory)) return
  await rename(directory, discarded)
  await syncDirectory(dirname(directory))
  await erase(discarded)
}

/**
 * Copies into a directory that running containers can write to, and so never follows a link in it. Replaces files of
 * the same name, and omits special files and extended attributes.
 */
export async function copyIntoShared(source: string, target: FileHandle): Promise<void> {
  const root = await openRoot(source)
  await copyEntries(root, target, 0).finally(() => root.close())
  await syncFileSystem(`/proc/${process.pid}/fd/${target.fd}`)
}

async function copyEntries(source: FileHandle, target: FileHandle, depth: number): Promise<void> {
  if (depth > MAX_DEPTH) throw new Error(`the directory has more than ${MAX_DEPTH} levels`)
  for await (const { name } of await opendir(pathOf(source), RAW_NAMES)) {
    const [from, to] = [entryPath(source, name), entryPath(target, name)]
    const stats = await lstat(from)
    if (stats.isDirectory()) await copySubdirectory(source, target, name, depth)
    if (!stats.isFile() && !stats.isSymbolicLink()) continue
    await unlink(to).catch(ignoreErrno('ENOENT'))
    if (stats.isFile()) await copyRegularFile(from, to, stats)
    else {
      await symlink(await readlink(from, 'buffer'), to)
      await lchown(to, stats.uid, stats.gid).catch(ignoreErrno('EPERM'))
    }
  }
  await copyAttributes(await source.stat(), target)
}

async function copySubdirectory(source: FileHandle, target: FileHandle, name: string, depth: number): Promise<void> {
  await mkdir(entryPath(target, name), 0o700).catch(ignoreErrno('EEXIST'))
  const rawName = Buffer.from(name, 'latin1')
  const from = await openEntry(source, rawName)
  let to: FileHandle | undefined
  try {
    to = await openEntry(target, rawName)
    if (!from || !to || !(await to.stat()).isDirectory()) throw new Error(`${name} was replaced during the copy`)
    await copyEntries(from, to, depth + 1)
  } finally {
    await Promise.all([from?.close(), to?.close()])
  }
}

async function copyRegularFile(from: Buffer, to: Buffer, stats: Stats): Promise<void> {
  const file = await open(to, 'wx', 0o600)
  try {
    await copyFile(from, pathOf(file))
    await copyAttributes(stats, file)
  } finally {
    await file.close()
  }
}

/** An NFS server may not let root change them, and the user's disk may be read-only. */
async function copyAttributes({ uid, gid, mode, atime, mtime }: Stats, target: FileHandle): Promise<void> {
  const ignoreRefusal = ignoreErrno('EPERM', 'EROFS')
  await chown(pathOf(target), uid, gid).catch(ignoreRefusal)
  await chmod(pathOf(target), mode & 0o7777).catch(ignoreRefusal)
  await utimes(pathOf(target), atime, mtime).catch(ignoreRefusal)
}

/** Whether it has a regular file that did not come from the image. A container may be changing it. */
export async function hasWrittenFiles(
  directory: string,
  volume: { readonly createdAt: string; readonly startedAt?: string | undefined },
): Promise<boolean> {
  const root = await openRoot(directory).catch(ignoreErrno('ENOENT'))
  if (root === undefined) return false
  // Docker fills a volume between these times, and keeps the modification times. So do programs that unpack archives.
  const createdMs = Date.parse(volume.createdAt)
  const startedMs = Date.parse(volume.startedAt ?? '')
  const isWritten = ({ mtimeMs, ctimeMs }: Stats): boolean => mtimeMs >= createdMs || ctimeMs > startedMs
  return searchFiles(root, isWritten, 0).finally(() => root.close())
}

async function searchFiles(directory: FileHandle, matches: (stats: Stats) => boolean, depth: number): Promise<boolean> {
  if (depth > MAX_DEPTH) return true
  for await (const { name } of await opendir(pathOf(directory), RAW_NAMES)) {
    const entry = await openEntry(directory, Buffer.from(name, 'latin1'))
    if (entry === undefined) continue
    try {
      const stats = await entry.stat()
      if (stats.isFile() && matches(stats)) return true
      if (stats.isDirectory() && (await searchFiles(entry, matches, depth + 1))) return true
    } finally {
      await entry.close()
    }
  }
  return false
}
