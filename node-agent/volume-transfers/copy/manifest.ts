/** Describes every entry of a directory tree, so that two machines can compare their copies without rsync. */
import { createCipheriv, createHash } from 'node:crypto'
import { type BigIntStats, constants } from 'node:fs'
import { lstat, open, readdir, readlink } from 'node:fs/promises'
import { limiter } from '../../../lib/controller/limiter.ts'
import { absolutePath, readAttributes, type TreePath } from './file-queries.ts'

export interface ManifestEntry {
  readonly path: TreePath
  /** Includes the file type. */
  readonly mode: number
  readonly owner: string
  readonly mtimeNs: string
  readonly size?: number | undefined
  /** The target of a symbolic link, or the number of a device. */
  readonly target?: string | undefined
  /** The first entry with the same inode. Only that one has `contentHash`. */
  readonly hardLinkTo?: TreePath | undefined
  readonly contentHash?: string | undefined
  /** Undefined if the machine cannot read extended attributes. */
  readonly attributesHash?: string | undefined
}

export interface ManifestOptions {
  /** 16 random bytes in hex. Only manifests with the same key can be compared. */
  readonly hashKey: string
  /** Files whose inode was last changed before this time are not read, and get no `contentHash`. */
  readonly changedSinceNs?: bigint
  readonly signal: AbortSignal
}

interface FoundEntry {
  readonly path: TreePath
  readonly stats: BigIntStats
  readonly hardLinkTo: TreePath | undefined
}

const BATCH_SIZE = 1_000
/** Leaves one of libuv's four threads to the rest of the agent. */
const CONCURRENT_READS = 3
const READ_BYTES = 1024 ** 2
const NONCE = Buffer.alloc(12)

/** Yields batches of entries, in the order of `comparePaths`. The tree must not change meanwhile. */
export async function* buildManifest(root: string, options: ManifestOptions): AsyncGenerator<ManifestEntry[]> {
  let batch: FoundEntry[] = []
  for await (const found of walk(root)) {
    batch.push(found)
    if (batch.length < BATCH_SIZE) continue
    yield await describeBatch(root, batch, options)
    batch = []
  }
  yield await describeBatch(root, batch, options)
}

/** Orders by bytes, except that the entries of a directory follow it directly. */
export function comparePaths(one: TreePath, other: TreePath): number {
  if (one === other) return 0
  return one.replaceAll('/', '\0') < other.replaceAll('/', '\0') ? -1 : 1
}

/** Keeps in memory only the listings of the current directory and its parents, and one path for each linked inode. */
async function* walk(root: string): AsyncGenerator<FoundEntry> {
  const firstLinks = new Map<string, TreePath>()
  const pending: TreePath[] = ['.']
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    const stats = await lstat(absolutePath(root, path), { bigint: true })
    const inode = `${stats.dev}:${stats.ino}`
    yield { path, stats, hardLinkTo: firstLinks.get(inode) }
    if (stats.isDirectory()) {
      const names = await readdir(absolutePath(root, path), 'latin1')
      for (const name of names.sort().reverse()) pending.push(`${path}/${name}`)
    } else if (stats.nlink > 1n && !firstLinks.has(inode)) firstLinks.set(inode, path)
  }
}

async function describeBatch(
  root: string,
  batch: readonly FoundEntry[],
  options: ManifestOptions,
): Promise<ManifestEntry[]> {
  const paths = batch.map(({ path }) => path)
  const attributes = await readAttributes(root, paths, options.signal)
  const limit = limiter(CONCURRENT_READS)
  const entries = await Promise.all(batch.map((found) => limit(() => describeEntry(root, found, options))))
  if (attributes === undefined) return entries
  return entries.map((entry) => ({ ...entry, attributesHash: hashAttributes(attributes.get(entry.path)) }))
}

async function describeEntry(root: string, found: FoundEntry, options: ManifestOptions): Promise<ManifestEntry> {
  const { path, stats, hardLinkTo } = found
  const file = absolutePath(root, path)
  const owner = `${stats.uid}:${stats.gid}`
  const entry = { path, mode: Number(stats.mode), owner, mtimeNs: String(stats.mtimeNs), hardLinkTo }
  if (stats.isSymbolicLink()) return { ...entry, target: await readlink(file, 'latin1') }
  if (stats.isBlockDevice() || stats.isCharacterDevice()) return { ...entry, target: String(stats.rdev) }
  if (!stats.isFile()) return entry
  const size = Number(stats.size)
  const isUnchanged = options.changedSinceNs !== undefined && stats.ctimeNs < options.changedSinceNs
  if (isUnchanged || hardLinkTo !== undefined) return { ...entry, size }
  return { ...entry, size, contentHash: await hashContent(file, size, options) }
}

function hashAttributes(text: string | undefined): string {
  return text === undefined ? '' : createHash('sha256').update(text).digest('base64')
}

/**
 * Computes a 128-bit GMAC. The application is down meanwhile, and GMAC is several times as fast as SHA-256. The key is
 * chosen after the files were written, so no content can be prepared to collide.
 */
async function hashContent(path: Buffer, size: number, { hashKey, signal }: ManifestOptions): Promise<string> {
  const gmac = createCipheriv('aes-128-gcm', Buffer.from(hashKey, 'hex'), NONCE)
  const buffer = Buffer.allocUnsafe(Math.min(size, READ_BYTES))
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    for (let position = 0; position < size; ) {
      signal.throwIfAborted()
      const { bytesRead } = await file.read(buffer, 0, buffer.length, position)
      if (bytesRead === 0) throw new Error(`${path} was truncated while it was read`)
      gmac.setAAD(buffer.subarray(0, bytesRead))
      position += bytesRead
    }
  } finally {
    await file.close()
  }
  gmac.final()
  return gmac.getAuthTag().toString('base64')
}
