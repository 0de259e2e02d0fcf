/** Crash-safe file writes: write a temporary file, sync it, then rename it. */
import { randomBytes } from 'node:crypto'
import { lstat, open, readdir, rename, rm, stat, unlink } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { errorMessage, ignoreErrno } from '../util/errors.ts'
import { runOrThrow, userToolEnv } from './command.ts'

const TEMPORARY = /\.[0-9a-f]{12}\.tmp$/
const ABANDONED_AFTER_MS = 60_000
const FLUSH_TIMEOUT_MS = 1_800_000

/** Like a system error, it has a `path`: that of the destination, whereas its cause names the temporary file. */
class FileWriteError extends Error {
  readonly path: string

  constructor(path: string, cause: unknown) {
    super(`writing ${path}: ${(cause as NodeJS.ErrnoException).code ?? errorMessage(cause)}`, { cause })
    this.path = path
  }
}

/**
 * Replaces a file atomically: a crash leaves either the old or the new content. The new content is on disk when the
 * promise resolves. `mode` applies from the file's creation, so secrets are never briefly readable by others.
 */
export async function writeDurable(
  path: string,
  bytes: string | Uint8Array,
  mode: number,
  owner?: Owner,
): Promise<void> {
  const temporary = `${path}.${randomBytes(6).toString('hex')}.tmp`
  try {
    await writeSynced(temporary, bytes, { mode, flags: 'wx', owner })
    await rename(temporary, path)
  } catch (cause) {
    await unlink(temporary).catch(() => undefined) // it may not exist
    throw new FileWriteError(path, cause)
  }
  await syncDirectory(dirname(path))
}

/** Removes temporary files left by killed writers. Recent ones are kept, because their writer may be alive. */
export async function sweepTemporaries(directory: string, nowMs: number): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!TEMPORARY.test(name)) continue
    const { mtimeMs } = await stat(join(directory, name))
    if (nowMs - mtimeMs > ABANDONED_AFTER_MS) await unlink(join(directory, name))
  }
}

/** Replaces a private file that has a single writer. It is durable after `syncDirectory`, which can cover many files. */
export async function replaceSynced(path: string, content: string): Promise<void> {
  const stagedPath = `${path}.new`
  await writeSynced(stagedPath, content, { mode: 0o600, flags: 'w' })
  await rename(stagedPath, path)
}

/** Removes a file or a directory tree, so that a power cut cannot bring it back. Writes nothing if it is absent. */
export async function removeDurable(path: string): Promise<void> {
  if (!(await lstat(path).catch(ignoreErrno('ENOENT')))) return
  await rm(path, { recursive: true, force: true })
  await syncDirectory(dirname(path))
}

/** A new or renamed file survives a power loss only after its directory is synced. */
export async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/**
 * Flushes the whole file system that holds `path`, for files that another program wrote. Rejects if the disk reports an
 * error, or after 30 minutes.
 */
export async function syncFileSystem(path: string, signal?: AbortSignal): Promise<void> {
  const options = { env: userToolEnv(), timeoutMs: FLUSH_TIMEOUT_MS, ...(signal && { signal }) }
  await runOrThrow('sync', ['-f', resolve(path)], options)
}

interface Owner {
  readonly uid: number
  readonly gid: number
}

interface CreateOptions {
  readonly mode: number
  readonly flags: string
  readonly owner?: Owner | undefined
}

async function writeSynced(path: string, bytes: string | Uint8Array, { mode, flags, owner }: CreateOptions) {
  const file = await open(path, flags, mode)
  try {
    if (owner) await file.chown(owner.uid, owner.gid)
    await file.chmod(mode) // the umask may have cleared bits
    await file.writeFile(bytes)
    await file.sync()
  } finally {
    await file.close()
  }
}
