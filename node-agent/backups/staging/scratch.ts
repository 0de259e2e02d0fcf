/** Provides the private directories for the local copy of a backup, and keeps that copy from filling a disk. */
import { randomUUID } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'
import { mkdir, readlink, stat, statfs, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { WALK_TIMEOUT_MS } from '../walk.ts'
import { type Cloning, probeCloning } from './clones.ts'

export interface Scratch {
  /** The directory that is backed up. */
  readonly source: string
  readonly path: string
  readonly device: number
  readonly cloning: Cloning
  /** Closed when the scratch directory is removed. */
  readonly openFiles: FileHandle[]
}

export interface Demand {
  readonly scratch: Pick<Scratch, 'path' | 'device'>
  readonly bytes: number
  readonly inodes: number
}

interface Options {
  readonly directories: readonly string[]
  /** The number of entries in all directories. */
  readonly entries: number
  readonly dataDir: string
  readonly signal: AbortSignal
}

/** What stays free: the lower of the share and the amount. It is above the default thresholds for evicting pods. */
const RESERVE = { share: 0.15, bytes: 2 * 2 ** 30, inodes: 100_000 }
/** Of the free space. A copy this small may use the reserve. */
const NEGLIGIBLE_SHARE = 0.01
/** For a placeholder and its lines in the listings. */
const BYTES_PER_ENTRY = 2_048
const SPACE_POLL_MS = 250

/** The names of the scratch directories of running backups and exports, and of those being removed. */
const namesInUse = new Set<string>()

/** Calls `work` with a scratch directory for each directory. Its signal aborts if a disk runs low meanwhile. */
export async function withScratch<T>(
  { directories, entries, dataDir, signal }: Options,
  work: (scratches: readonly Scratch[], signal: AbortSignal) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted()
  const stop = new AbortController()
  const cancel = (): void => stop.abort(signal.reason)
  signal.addEventListener('abort', cancel)
  const scratches: Scratch[] = []
  const timers: NodeJS.Timeout[] = []
  const names: string[] = []
  try {
    for (const directory of directories) {
      const name = `.flotilla-backup-${randomUUID()}`
      names.push(name)
      namesInUse.add(name)
      const scratch = await createScratch(name, directory, dataDir)
      scratches.push(scratch)
      await checkRoom([{ scratch, bytes: entries * BYTES_PER_ENTRY, inodes: entries }])
      const used = scratch.cloning === 'anonymous' ? [scratch.path, directory] : [scratch.path]
      for (const path of used) timers.push(await watchSpace(path, (error) => stop.abort(error)))
    }
    return await work(scratches, stop.signal)
  } finally {
    signal.removeEventListener('abort', cancel)
    for (const timer of timers) clearInterval(timer)
    for (const name of names) namesInUse.delete(name)
    await Promise.all(scratches.flatMap(({ openFiles }) => openFiles).map((file) => file.close()))
    await removeScratch(dataDir).catch(() => {}) // must not replace the result; the next backup tries again
  }
}

/** Removes the scratch directories that are not in use, including those that a crash has left. */
export async function removeScratch(dataDir: string): Promise<void> {
  const root = scratchRoot(dataDir)
  for (const name of await listIfExists(root)) {
    if (namesInUse.has(name)) continue
    // If the removal hangs, later backups skip this directory.
    namesInUse.add(name)
    await removeEntry(join(root, name)).finally(() => namesInUse.delete(name))
  }
}

async function removeEntry(entry: string): Promise<void> {
  const elsewhere = await readlink(entry).catch(ignoreErrno('EINVAL', 'ENOENT'))
  for (const path of elsewhere ? [elsewhere, entry] : [entry])
    await runOrThrow('rm', ['-rf', '--one-file-system', path], { timeoutMs: WALK_TIMEOUT_MS })
}

/** Throws unless each file system can meet all demands on it and keep its reserve. */
export async function checkRoom(demands: readonly Demand[]): Promise<void> {
  for (const { scratch } of demands) {
    const shared = demands.filter((demand) => demand.scratch.device === scratch.device)
    const bytes = shared.reduce((sum, demand) => sum + demand.bytes, 0)
    const inodes = shared.reduce((sum, demand) => sum + demand.inodes, 0)
    const { bavail, blocks, bsize, ffree, files } = await statfs(scratch.path)
    const missingBytes = findShortfall(bytes, bavail * bsize, reserve(blocks * bsize, RESERVE.bytes))
    // btrfs has no inode limit, and reports 0.
    const missingInodes = files === 0 ? 0 : findShortfall(inodes, ffree, reserve(files, RESERVE.inodes))
    if (missingBytes === 0 && missingInodes === 0) continue
    const missing = missingBytes > 0 ? formatBytes(missingBytes) : `${missingInodes} inodes`
    throw new Error(`there is no room in ${dirname(scratch.path)}; free another ${missing}`)
  }
}

function reserve(capacity: number, atMost: number): number {
  return Math.min(Math.ceil(capacity * RESERVE.share), atMost)
}

function findShortfall(needed: number, free: number, reserved: number): number {
  return needed <= free * NEGLIGIBLE_SHARE ? 0 : Math.max(0, needed + reserved - free)
}

/** Returns the interval to clear. Even a clone takes space, for each block that the application overwrites. */
export async function watchSpace(path: string, onLow: (error: Error) => void): Promise<NodeJS.Timeout> {
  const { bavail, blocks, bsize } = await statfs(path)
  const floorBytes = 0.8 * Math.min(bavail * bsize, reserve(blocks * bsize, RESERVE.bytes))
  let isMeasuring = false
  return setInterval(async () => {
    // On a hung file system, each call would occupy another thread.
    if (isMeasuring) return
    isMeasuring = true
    const space = await statfs(path).catch(() => undefined)
    isMeasuring = false
    if (space && space.bavail * bsize < floorBytes)
      onLow(new Error(`there is no room left on the file system of ${path}; free some space`))
  }, SPACE_POLL_MS)
}

function scratchRoot(dataDir: string): string {
  return join(dataDir, 'agent', 'backup-staging')
}

/** Prefers the volume's file system, which may be able to clone. Never inside the volume, which its user controls. */
async function createScratch(name: string, source: string, dataDir: string): Promise<Scratch> {
  const root = scratchRoot(dataDir)
  await mkdir(root, { recursive: true, mode: 0o700 })
  const { dev } = await stat(source)
  const parent = await stat(dirname(source))
  const isParentPrivate = parent.uid === 0 && (parent.mode & 0o022) === 0
  const isBeside = dev !== (await stat(root)).dev && dev === parent.dev && isParentPrivate
  const path = join(isBeside ? dirname(source) : root, name)
  if (isBeside) await symlink(path, join(root, name))
  await mkdir(path, { mode: 0o700 })
  return { source, path, device: (await stat(path)).dev, cloning: await probeCloning(source, path), openFiles: [] }
}
