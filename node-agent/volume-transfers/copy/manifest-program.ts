/**
 * A program that prints the manifest of a tree. Synchronous calls read small files several times as fast as the thread
 * pool does, but would block the agent. Import this module only dynamically, so that a test bundle keeps it in one file.
 *
 * During an upgrade, the previous release's agent may run it, so its arguments and its output must stay compatible.
 */
import { createCipheriv, createHash } from 'node:crypto'
import {
  type BigIntStats,
  closeSync,
  constants,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
} from 'node:fs'
import { absolutePath, readAttributes, type TreePath } from './file-queries.ts'
import { writeListing } from './listing.ts'
import type { ManifestEntry, ManifestOptions } from './manifest.ts'

export const PROGRAM_PATH = import.meta.filename

interface FoundEntry {
  readonly path: TreePath
  readonly stats: BigIntStats
  readonly hardLinkTo: TreePath | undefined
}

const BATCH_SIZE = 1_000
const READ_BUFFER = Buffer.allocUnsafe(256 * 1024)
const NONCE = Buffer.alloc(12)

async function* describeTree(root: string, options: ManifestOptions): AsyncGenerator<ManifestEntry[]> {
  let batch: FoundEntry[] = []
  for (const found of walk(root)) {
    batch.push(found)
    if (batch.length < BATCH_SIZE) continue
    yield await describeBatch(root, batch, options)
    batch = []
  }
  yield await describeBatch(root, batch, options)
}

/** Keeps in memory only the listings of the current directory and its parents, and one path for each linked inode. */
function* walk(root: string): Generator<FoundEntry> {
  const firstLinks = new Map<string, TreePath>()
  const pending: TreePath[] = ['.']
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    const stats = lstatSync(absolutePath(root, path), { bigint: true })
    const inode = `${stats.dev}:${stats.ino}`
    yield { path, stats, hardLinkTo: firstLinks.get(inode) }
    if (stats.isDirectory()) {
      const names = readdirSync(absolutePath(root, path), 'latin1')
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
  const attributes = await readAttributes(root, paths)
  const entries = batch.map((found) => describeEntry(root, found, options))
  if (attributes === undefined) return entries
  return entries.map((entry) => ({ ...entry, attributesHash: hashAttributes(attributes.get(entry.path)) }))
}

function describeEntry(root: string, found: FoundEntry, options: ManifestOptions): ManifestEntry {
  const { path, stats, hardLinkTo } = found
  const file = absolutePath(root, path)
  const owner = `${stats.uid}:${stats.gid}`
  const entry = { path, mode: Number(stats.mode), owner, mtimeNs: String(stats.mtimeNs), hardLinkTo }
  if (stats.isSymbolicLink()) return { ...entry, target: readlinkSync(file, 'latin1') }
  if (stats.isBlockDevice() || stats.isCharacterDevice()) return { ...entry, target: String(stats.rdev) }
  if (!stats.isFile()) return entry
  const size = Number(stats.size)
  const isUnchanged = options.changedSinceNs !== undefined && stats.ctimeNs < BigInt(options.changedSinceNs)
  if (isUnchanged || hardLinkTo !== undefined) return { ...entry, size }
  return { ...entry, size, contentHash: hashContent(file, options.hashKey) }
}

function hashAttributes(text: string | undefined): string {
  return text === undefined ? '' : createHash('sha256').update(text).digest('base64')
}

/**
 * Computes a 128-bit GMAC. The application is down meanwhile, and GMAC is several times as fast as SHA-256. The key is
 * chosen after the files were written, so no content can be prepared to collide.
 */
function hashContent(path: Buffer, hashKey: string): string {
  const gmac = createCipheriv('aes-128-gcm', Buffer.from(hashKey, 'hex'), NONCE)
  const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    for (let length = readSync(file, READ_BUFFER); length > 0; length = readSync(file, READ_BUFFER))
      gmac.setAAD(READ_BUFFER.subarray(0, length))
  } finally {
    closeSync(file)
  }
  gmac.final()
  return gmac.getAuthTag().toString('base64')
}

if (process.argv[1] === PROGRAM_PATH) {
  const [root = '', options = ''] = process.argv.slice(2)
  void writeListing(process.stdout, describeTree(root, JSON.parse(options)))
}
