/**
 * Fills an empty volume with a copy of an image's directory. Other pods may already have the volume mounted, so it
 * cannot be replaced: the copy is completed beside it, and its entries are then moved in without overwriting anything.
 *
 * The state of a fill is a directory in `.fills`, next to the volume:
 *
 * - `copy-*` is an incomplete copy, which is discarded after a crash.
 * - `ready` is complete and durable. After a crash, its remaining entries are moved before any container starts.
 * - `sub-path` names the directory that is filled. It stays, as the record that the directory is no longer new.
 */
import { createHash, randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import {
  chmod,
  chown,
  type FileHandle,
  link,
  lstat,
  mkdir,
  opendir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { syncDirectory, syncFileSystem, writeDurable } from '../../../lib/os/durable-file.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { pathOf } from './handles.ts'
import { openSubPath } from './sub-path.ts'

export interface FillTarget {
  /** The volume's directory. Its parent must belong to the agent. */
  readonly root: string
  /** '' for the whole volume. */
  readonly subPath: string
}

/** Creates the directory `destination` as the copy. Resolves with false if there is nothing to copy. */
export type Copy = (destination: string) => Promise<boolean>

const READY = 'ready'
const SUB_PATH = 'sub-path'
const COPY_PREFIX = 'copy-'
/** The modes of a new volume in Flotilla and in Docker. */
const NEW_MODE = 0o777
const DOCKER_MODE = 0o755

/** By volume. It is shared by the whole process, because a fill can outlast the connection to Docker that began it. */
const exclusively = keyedLimiter()

/** Remove it together with the volume. */
export function fillStateDirectory(root: string): string {
  return join(dirname(root), '.fills', basename(root))
}

/** Does nothing unless the target is an empty directory. */
export function fillIfEmpty({ root, subPath }: FillTarget, copy: Copy): Promise<void> {
  return exclusively(root, async () => {
    await recover(root)
    const target = await openSubPath(root, subPath)
    try {
      if (await isEmptyDirectory(pathOf(target))) await fill({ root, subPath }, target, copy)
    } finally {
      await target.close()
    }
  })
}

/** Waits for a fill that is in progress, and completes or discards an interrupted one. Call it before every mount. */
export function settleFills(root: string): Promise<void> {
  return exclusively(root, () => recover(root))
}

async function fill({ root, subPath }: FillTarget, target: FileHandle, copy: Copy): Promise<void> {
  const state = join(fillStateDirectory(root), createHash('sha256').update(subPath).digest('hex'))
  await mkdir(state, { recursive: true, mode: 0o700 })
  if ((await stat(state)).dev !== (await target.stat()).dev)
    throw new Error(`${root} is a file system of its own; create any file in it, or stop filling this volume`)
  const isNew = !existsSync(join(state, SUB_PATH))
  // Unique, because Docker may still be writing the copy of an agent that was killed.
  const draft = join(state, `${COPY_PREFIX}${randomUUID()}`)
  try {
    const isCopied = await copy(draft)
    if (isNew && !isCopied) await applyDockerMode(target)
    if (isNew) await writeDurable(join(state, SUB_PATH), subPath, 0o600)
    if (!isCopied) return
    const hasFiles = !(await isEmptyDirectory(draft))
    if (hasFiles) await syncFileSystem(draft)
    await rename(draft, join(state, READY))
    await syncDirectory(state)
    await moveIn(join(state, READY), target)
  } finally {
    await rm(draft, { recursive: true, force: true })
  }
}

async function applyDockerMode(target: FileHandle): Promise<void> {
  const { uid, mode } = await target.stat()
  const isUnchanged = uid === process.getuid?.() && (mode & 0o7777) === NEW_MODE
  if (isUnchanged) await chmod(pathOf(target), DOCKER_MODE)
}

async function recover(root: string): Promise<void> {
  for (const name of await listIfExists(fillStateDirectory(root))) {
    const state = join(fillStateDirectory(root), name)
    const entries = await readdir(state)
    for (const draft of entries.filter((entry) => entry.startsWith(COPY_PREFIX)))
      await rm(join(state, draft), { recursive: true, force: true })
    if (!entries.includes(READY)) continue
    const target = await openSubPath(root, await readFile(join(state, SUB_PATH), 'utf8'))
    await moveIn(join(state, READY), target).finally(() => target.close())
  }
}

/** Can be repeated after a crash at any point. */
async function moveIn(ready: string, target: FileHandle): Promise<void> {
  const { uid, gid, mode } = await stat(ready)
  await chown(pathOf(target), uid, gid)
  await chmod(pathOf(target), mode & 0o7777)
  // latin1 preserves the bytes of names that are not UTF-8.
  for await (const { name } of await opendir(ready, { encoding: 'latin1' })) {
    const entryIn = (directory: string) => Buffer.concat([Buffer.from(`${directory}/`), Buffer.from(name, 'latin1')])
    await moveUnlessPresent(entryIn(ready), entryIn(pathOf(target)))
  }
  await syncDirectory(pathOf(target))
  // Renamed first, so that a later recovery cannot bring back a file that the application has deleted.
  const moved = join(dirname(ready), `${COPY_PREFIX}${randomUUID()}`)
  await rename(ready, moved)
  await syncDirectory(dirname(ready))
  await rm(moved, { recursive: true, force: true })
}

/** A running container may create the same name at any time. Neither call replaces its data or follows its symlink. */
async function moveUnlessPresent(source: Buffer, destination: Buffer): Promise<void> {
  if (await lstat(destination).catch(ignoreErrno('ENOENT'))) return
  const isDirectory = (await lstat(source)).isDirectory()
  const moving = isDirectory ? rename(source, destination) : link(source, destination)
  await moving.catch(ignoreErrno('EEXIST', 'ENOTEMPTY', 'ENOTDIR'))
}

export async function isEmptyDirectory(path: string): Promise<boolean> {
  const directory = await opendir(path).catch(ignoreErrno('ENOTDIR'))
  if (directory === undefined) return false
  try {
    return (await directory.read()) === null
  } finally {
    await directory.close()
  }
}
