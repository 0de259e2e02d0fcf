/**
 * Lists and deletes the files of a claim for a client. It writes nothing and starts no container, so it works on a full
 * disk and for any image. The application may be running, so no step follows a link or enters another file system.
 */
import type { Stats } from 'node:fs'
import { type FileHandle, lstat, opendir, rmdir, unlink } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import {
  type FileEntry,
  type FileReport,
  type FilesRequest,
  MAX_FILE_ENTRIES,
  parseFilesQuery,
  splitClaimPath,
} from '../../lib/domain/agent-api/volume-files.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { findClaimTarget, type Host } from '../backups/target.ts'
import { paced } from '../pacing.ts'
import { openEntry, openRoot, pathOf } from '../pods/volumes/handles.ts'
import { serveOutput } from '../server/channels.ts'
import { refuseUpgrade } from '../server/reply.ts'

interface Walk {
  readonly device: number
  readonly deletes: boolean
  readonly signal: AbortSignal
}

type Usage = Pick<FileEntry, 'bytes' | 'files'>

/** Each level holds two descriptors open. */
const MAX_DEPTH = 256
const BLOCK_BYTES = 512
/** Names are kept as latin1, which preserves the bytes of those that are not UTF-8. */
const RAW = 'latin1'

const limitByNamespace = keyedLimiter(2, {
  maxWaiting: 16,
  overflowError: () => new Error('too many requests for the files of this namespace are waiting; try again later'),
})

/** Handles `VOLUME_FILES_PATH`. The work stops when the client disconnects. */
export async function serveFiles(incoming: IncomingMessage, socket: Duplex, head: Buffer, host: Host): Promise<void> {
  const request = parseFilesQuery(new URL(incoming.url ?? '', 'https://agent').searchParams)
  if (request === undefined) return refuseUpgrade(socket, 400, 'the request does not name a valid volume and path')
  await serveOutput(incoming, socket, head, ({ write, signal }) => {
    const serve = async (): Promise<void> => {
      const { directories } = await findClaimTarget(request, host, signal)
      const report = await processFiles(directories[0] ?? '', request, signal)
      await write(Buffer.from(JSON.stringify(report)))
    }
    return limitByNamespace(request.namespace, serve, signal)
  })
}

/** Lists or deletes what `path` selects in the directory `root`. Rejects if a path other than the root selects nothing. */
export async function processFiles(
  root: string,
  { path, deletes }: Pick<FilesRequest, 'path' | 'deletes'>,
  signal: AbortSignal,
): Promise<FileReport> {
  const names = splitClaimPath(Buffer.from(path).toString(RAW))
  let directory = await openRoot(root)
  try {
    const walk: Walk = { device: (await directory.stat()).dev, deletes, signal }
    let depth = 0
    // A listing shows the contents of a named directory, but a deletion removes the directory itself.
    for (const name of deletes ? names.slice(0, -1) : names) {
      const child = await openSubdirectory(directory, name, walk)
      if (child === undefined) break
      await directory.close()
      directory = child
      depth += 1
    }
    const prefix = names.slice(0, depth)
    const [pattern, ...unreached] = names.slice(depth)
    if (unreached.length > 0) throw new Error(`${decode([...prefix, pattern].join('/'))} is not a directory`)
    const report = await summarize(directory, prefix, selectNames(directory, pattern), walk)
    if (pattern !== undefined && report.count === 0) throw new Error(`no file matches ${path}`)
    if (deletes) await syncDirectory(pathOf(directory))
    return report
  } catch (error) {
    // The system's message names a descriptor instead of the file.
    const { syscall, message } = error as NodeJS.ErrnoException
    throw syscall ? new Error(`cannot ${deletes ? 'delete' : 'list'} ${path || '/'}: ${message.split(',')[0]}`) : error
  } finally {
    await directory.close()
  }
}

async function summarize(
  directory: FileHandle,
  prefix: readonly string[],
  names: AsyncIterable<string>,
  walk: Walk,
): Promise<FileReport> {
  let entries: FileEntry[] = []
  const total = { count: 0, bytes: 0, files: 0 }
  for await (const name of names) {
    const found = await visit(directory, name, walk, 0)
    if (found === undefined) continue
    entries.push({ path: decode([...prefix, name].join('/')), ...found })
    total.count += 1
    total.bytes += found.bytes
    total.files += found.files
    if (entries.length === 2 * MAX_FILE_ENTRIES) entries = keepLargest(entries)
  }
  return { entries: keepLargest(entries), ...total }
}

function keepLargest(entries: readonly FileEntry[]): FileEntry[] {
  return entries.toSorted((a, b) => b.bytes - a.bytes || b.files - a.files).slice(0, MAX_FILE_ENTRIES)
}

/** Without a pattern, all names. A file that has the pattern as its name is the only match. */
async function* selectNames(directory: FileHandle, pattern: string | undefined): AsyncGenerator<string> {
  if (pattern !== undefined && (await statEntry(directory, pattern))) {
    yield pattern
    return
  }
  for await (const { name } of paced(await opendir(pathOf(directory), { encoding: RAW })))
    if (pattern === undefined || matches(pattern, name)) yield name
}

/** As in a shell, `*` matches any characters except a leading dot. */
function matches(pattern: string, name: string): boolean {
  const [first = '', ...middle] = pattern.split('*')
  const last = middle.pop()
  if (last === undefined || !name.startsWith(first) || (first === '' && name.startsWith('.'))) return false
  let position = first.length
  for (const part of middle) {
    const index = name.indexOf(part, position)
    if (index < 0) return false
    position = index + part.length
  }
  return name.slice(position).endsWith(last)
}

/** Measures an entry with its contents, and deletes them if the walk does. Undefined if it is gone or a mount point. */
async function visit(
  parent: FileHandle,
  name: string,
  walk: Walk,
  depth: number,
): Promise<Omit<FileEntry, 'path'> | undefined> {
  walk.signal.throwIfAborted()
  const stats = await statEntry(parent, name)
  const isDirectory = stats?.isDirectory() === true
  if (stats === undefined || (isDirectory && stats.dev !== walk.device)) return undefined
  const contents = isDirectory ? await visitContents(parent, name, walk, depth + 1) : { bytes: 0, files: 0 }
  if (walk.deletes) await (isDirectory ? rmdir : unlink)(entryPath(parent, name)).catch(ignoreErrno('ENOENT'))
  const bytes = stats.blocks * BLOCK_BYTES + contents.bytes
  return { isDirectory, bytes, files: 1 + contents.files, modified: stats.mtime.toJSON() }
}

async function visitContents(parent: FileHandle, name: string, walk: Walk, depth: number): Promise<Usage> {
  if (depth > MAX_DEPTH) throw new Error(`directories are nested more than ${MAX_DEPTH} deep; name a deeper one`)
  const usage = { bytes: 0, files: 0 }
  const directory = await openSubdirectory(parent, name, walk)
  if (directory === undefined) return usage
  try {
    for await (const childName of selectNames(directory, undefined)) {
      const child = await visit(directory, childName, walk, depth)
      usage.bytes += child?.bytes ?? 0
      usage.files += child?.files ?? 0
    }
    return usage
  } finally {
    await directory.close()
  }
}

/** Undefined unless the entry is a directory of the volume's file system. */
async function openSubdirectory(parent: FileHandle, name: string, { device }: Walk): Promise<FileHandle | undefined> {
  const entry = await openEntry(parent, Buffer.from(name, RAW))
  let isInside = false
  try {
    const stats = await entry?.stat()
    isInside = stats?.isDirectory() === true && stats.dev === device
    return isInside ? entry : undefined
  } finally {
    if (!isInside) await entry?.close()
  }
}

function statEntry(directory: FileHandle, name: string): Promise<Stats | undefined> {
  return lstat(entryPath(directory, name)).catch(ignoreErrno('ENOENT'))
}

function entryPath(directory: FileHandle, name: string): Buffer {
  return Buffer.from(`${pathOf(directory)}/${name}`, RAW)
}

function decode(rawPath: string): string {
  return Buffer.from(rawPath, RAW).toString()
}
