/** Where `flotilla volume export` writes. A file or directory gets its name only once it is complete. */
import { randomBytes } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import { link, lstat, mkdir, opendir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { describeTarFailure, startTar } from '../../../../lib/archive/tar-process.ts'
import { run } from '../../../../lib/os/command.ts'
import { syncDirectory, syncFileSystem } from '../../../../lib/os/durable-file.ts'
import { errorMessage, ignoreErrno } from '../../../../lib/util/errors.ts'
import type { Session } from '../../client/session.ts'
import { findLocalTar } from './local-tar.ts'

export interface Destination {
  /** `archive` ends only if the export has succeeded. */
  save(archive: Readable): Promise<void>
  /** Removes what a failed `save` has left. */
  cleanUp(): Promise<void>
}

const ARCHIVE_NAME = /\.(tar|tar\.gz|tgz)$/i
const OTHER_ARCHIVE_NAME = /\.(gz|bz2|xz|zst|zip|txz|tbz2?)$/i
/** More than the end marker and the padding of an archive. */
const WITHHELD_BYTES = 128 * 1024
/** tar accepts an archive that ends between two members, but not one that continues with this. */
const INVALID_BLOCKS = Buffer.alloc(2_048, 'the export has failed\n')
const REMOVAL_TIMEOUT_MS = 600_000

/** Rejects if `to` exists or cannot be created. */
export async function openDestination(session: Session, to: string): Promise<Destination> {
  if (to === '-') return openStandardOutput(session.io.stdout)
  if (ARCHIVE_NAME.test(to)) return await openFile(to)
  if (OTHER_ARCHIVE_NAME.test(to))
    throw new Error('the name of an archive must end in .tar, .tar.gz or .tgz; for other formats, pipe --to - instead')
  return await openDirectory(session, to)
}

function openStandardOutput(stdout: Session['io']['stdout']): Destination {
  if (stdout.isTTY) throw new Error('standard output is a terminal; redirect it, or name a file with --to')
  let hasWritten = false
  return {
    save: async (archive) => {
      const withheld: Buffer[] = []
      let withheldBytes = 0
      for await (const chunk of archive as AsyncIterable<Buffer>) {
        withheld.push(chunk)
        withheldBytes += chunk.length
        while (withheldBytes - (withheld[0]?.length ?? 0) >= WITHHELD_BYTES) {
          const oldest = withheld.shift() ?? Buffer.alloc(0)
          withheldBytes -= oldest.length
          hasWritten = true
          await write(stdout, oldest)
        }
      }
      await write(stdout, Buffer.concat(withheld))
    },
    cleanUp: async () => {
      if (hasWritten) await write(stdout, INVALID_BLOCKS).catch(() => {}) // the reader has exited
    },
  }
}

function write(stream: Writable, chunk: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(chunk, (error) => (error ? reject(error) : resolve()))
  })
}

async function openFile(path: string): Promise<Destination> {
  await checkAbsent(path)
  const partial = await createPartial(path, (name) => writeFile(name, '', { flag: 'wx', mode: 0o600 }))
  const cleanUp = (): Promise<void> => rm(partial, { force: true })
  return {
    save: async (archive) => {
      const compression = /gz$/i.test(path) ? [createGzip()] : []
      await pipeline([archive, ...compression, createWriteStream(partial, { flush: true })])
      // Unlike a rename, a link never replaces a file. Some file systems have no links.
      await link(partial, path).catch(async () => {
        await checkAbsent(path)
        await rename(partial, path)
      })
      await cleanUp()
      await syncParent(partial)
    },
    cleanUp,
  }
}

async function openDirectory(session: Session, path: string): Promise<Destination> {
  const { out, signal } = session
  const { extract, env } = await findLocalTar(session)
  if (!(await isReplaceableDirectory(path))) await checkAbsent(path)
  const partial = await createPartial(path, (name) => mkdir(name, { mode: 0o700 }))
  return {
    save: async (archive) => {
      const tar = startTar(extract, { cwd: partial, env, signal })
      tar.stdout.resume()
      const [copy] = await Promise.allSettled([pipeline(archive, tar.stdin)])
      const result = await tar.ended
      if (result.code !== 0)
        throw new Error(`cannot extract into ${path}: ${describeTarFailure(result)}; export to a .tar file instead`)
      if (copy.status === 'rejected') throw copy.reason
      await syncFileSystem(partial, signal)
      await rename(partial, resolve(path))
      await syncParent(partial)
      if (result.diagnostic) out.note(`warning: not all attributes were kept: ${result.diagnostic}`)
      if (process.getuid?.() !== 0)
        out.note('warning: the owners were not kept, so all files are yours; to keep them, export to a .tar file')
    },
    cleanUp: async () => {
      // Read-only directories cannot be emptied.
      await run('chmod', ['-R', 'u+rwx', partial], { env, timeoutMs: REMOVAL_TIMEOUT_MS })
      await rm(partial, { recursive: true, force: true })
    },
  }
}

/** The user's directory may be write-only, or on a share that cannot sync directories. */
async function syncParent(path: string): Promise<void> {
  await syncDirectory(dirname(path)).catch(ignoreErrno('EACCES', 'EINVAL', 'ENOTSUP'))
}

/** A rename can replace an empty directory, unless it is a mount point. The shell would not follow its own. */
async function isReplaceableDirectory(path: string): Promise<boolean> {
  const absolute = resolve(path)
  const stats = await lstat(absolute).catch(ignoreErrno('ENOENT'))
  if (!stats?.isDirectory() || absolute === process.cwd()) return false
  const listing = await opendir(absolute)
  const isEmpty = (await listing.read().finally(() => listing.close())) === null
  return isEmpty && stats.dev === (await stat(dirname(absolute))).dev
}

async function checkAbsent(path: string): Promise<void> {
  if (await lstat(resolve(path)).catch(ignoreErrno('ENOENT')))
    throw new Error(`${JSON.stringify(path)} already exists, and an export overwrites nothing; choose a new name`)
}

/** Returns its path, which is beside the final one. */
async function createPartial(path: string, create: (partial: string) => Promise<unknown>): Promise<string> {
  const absolute = resolve(path)
  const parent = dirname(absolute)
  const partial = join(parent, `.${basename(absolute)}.partial-${randomBytes(4).toString('hex')}`)
  await create(partial).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') throw new Error(`the directory ${parent} does not exist; create it first`)
    throw new Error(`cannot write in ${parent}: ${error.code ?? errorMessage(error)}; choose another destination`)
  })
  return partial
}
