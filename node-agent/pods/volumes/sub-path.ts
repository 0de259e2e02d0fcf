/**
 * Mounts a subPath of a volume that containers can write to. Docker resolves a mount source by name when the container
 * starts, and by then a container may have replaced a component with a symlink. So the agent opens the subPath itself,
 * bind-mounts the descriptor on a path that only root can reach, and passes that path to Docker.
 */
import {
  chmod,
  type FileHandle,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  rmdir,
  unlink,
  writeFile,
} from 'node:fs/promises'
import { join, relative } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { openEntry, openRoot, pathOf } from './handles.ts'
import { runtimeDirectory } from './runtime-directory.ts'

/** The limit of Linux. */
const MAX_LINKS = 40
const MAX_DEPTH = 256
const MOUNT = { timeoutMs: 30_000 }
/** Separate from all other pod files: a recursive delete would reach volume data through these mounts. */
const STAGING = 'flotilla-subpaths'

export class SubPathEscapeError extends Error {}

export function componentsOf(path: string): string[] {
  return path.split('/').filter((part) => part !== '' && part !== '.')
}

/**
 * Opens `subPath` below `volume`, as seen from the root directory `namespace`. Follows symlinks that stay inside the
 * volume, and creates missing directories with the mode of the volume. The caller closes the handle.
 */
export async function openSubPath(volume: string, subPath: string, namespace = ''): Promise<FileHandle> {
  const root = await openRoot(namespace + volume)
  const opened = [root]
  const escapes = () => new SubPathEscapeError(`${subPath} leads out of the volume`)
  const left = componentsOf(subPath)
  let links = 0
  const enter = async (part: string): Promise<void> => {
    if (opened.length > MAX_DEPTH) throw new Error(`${subPath} has more than ${MAX_DEPTH} components`)
    const parent = opened.at(-1) ?? root
    const entry = (await openEntry(parent, part)) ?? (await createDirectory(parent, part, root))
    opened.push(entry)
    if (!(await entry.stat()).isSymbolicLink()) return
    await opened.pop()?.close()
    if (++links > MAX_LINKS) throw escapes()
    const target = await readlink(`${pathOf(parent)}/${part}`)
    const fromRoot = () => [...opened.slice(1).map(() => '..'), ...componentsOf(relative(volume, target))]
    left.unshift(...(target.startsWith('/') ? fromRoot() : componentsOf(target)))
  }
  try {
    for (let part = left.shift(); part !== undefined; part = left.shift()) {
      if (part !== '..') await enter(part)
      else if (opened.length > 1) await opened.pop()?.close()
      else throw escapes()
    }
    return opened.pop() ?? root
  } finally {
    for (const handle of opened) await handle.close()
  }
}

async function createDirectory(parent: FileHandle, name: string, volume: FileHandle): Promise<FileHandle> {
  const isNew = await mkdir(`${pathOf(parent)}/${name}`).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'EEXIST') return false
      throw error
    },
  )
  const entry = await openEntry(parent, name)
  if (entry === undefined) throw new Error(`${name} was removed while it was being created`)
  try {
    if (isNew && (await entry.stat()).isDirectory()) await chmod(pathOf(entry), (await volume.stat()).mode & 0o7777)
    return entry
  } catch (error) {
    await entry.close()
    throw error
  }
}

interface StageRequest {
  readonly uid: string
  /** Unique within the pod. */
  readonly name: string
  readonly volume: string
  readonly subPath: string
  /** The process of the pod's running sandbox. */
  readonly sandboxPid: number
}

/** Returns the path for Docker to mount. It stays mounted until `unstageSubPaths`. */
export async function stageSubPath({ uid, name, volume, subPath, sandboxPid }: StageRequest): Promise<string> {
  // A descriptor can be bind-mounted only in the namespace in which it was opened.
  const shim = await shimOf(sandboxPid)
  const source = await openSubPath(volume, subPath, `/proc/${shim}/root`)
  try {
    const target = await stagingPath(uid, name)
    await unstage(target)
    if ((await source.stat()).isDirectory()) await mkdir(target)
    else await writeFile(target, '')
    const mount = ['mount', '--no-mtab', '--no-canonicalize', '--rbind', `/proc/${process.pid}/fd/${source.fd}`, target]
    await runOrThrow('nsenter', [`--mount=/proc/${shim}/ns/mnt`, '--', ...mount], MOUNT)
    return target
  } finally {
    await source.close()
  }
}

/** A mount point that `unstageSubPaths` removes. `name` is unique within the pod. */
export async function stagingPath(uid: string, name: string): Promise<string> {
  return join(await runtimeDirectory(STAGING), `${uid}_${name}`)
}

/** The sandbox's parent is containerd's shim, and Docker resolves mount sources in its mount namespace. */
export async function shimOf(pid: number): Promise<string> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '')
  const parent = /^PPid:\t(\d+)$/m.exec(status)?.[1]
  if (parent === undefined) throw new Error('the pod sandbox is not running')
  return parent
}

/** Containers that are running keep their own mounts. */
export async function unstageSubPaths(uid: string): Promise<void> {
  const staging = await runtimeDirectory(STAGING).catch(() => undefined) // then nothing was ever staged
  if (staging === undefined) return
  for (const name of await readdir(staging)) if (name.startsWith(`${uid}_`)) await unstage(join(staging, name))
}

/** Removing a mount point detaches it in every other mount namespace, so only the agent's own needs `umount`. */
async function unstage(target: string): Promise<void> {
  const stats = await lstat(target).catch(() => undefined)
  if (stats === undefined) return
  const remove = () => (stats.isDirectory() ? rmdir(target) : unlink(target))
  await remove().catch(async (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EBUSY') throw error
    // Otherwise the unmount would propagate to file systems that are mounted inside the volume itself.
    await runOrThrow('mount', ['--no-mtab', '--make-rprivate', target], MOUNT)
    await runOrThrow('umount', ['--no-mtab', '--lazy', target], MOUNT)
    await remove()
  })
}
