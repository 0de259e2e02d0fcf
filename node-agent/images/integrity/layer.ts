/** Compares the unpacked files of an image layer with what Docker recorded about them. Only reads. */

import { createReadStream, type Stats } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { BLOCK_BYTES, MIN_FILE_BYTES } from '../../../lib/domain/images/tar.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'

export interface Checksum {
  update(chunk: Buffer): unknown
  digest(): Buffer
}

export interface ExpectedFile {
  readonly size: number
  /** In base64. */
  readonly checksum: string
}

export interface Layer {
  /** Identifies the layer together with those below it. */
  readonly chainId: string
  /** Holds the unpacked files. A layer that is unpacked again gets another directory. */
  readonly directory: string
  /** The file that describes the layer's contents, if the store has one. */
  readonly index: string | undefined
  /** The regular files by absolute path. Rejects with a DamagedIndexError if the index itself is damaged. */
  readIndex(signal: AbortSignal): Promise<ReadonlyMap<string, ExpectedFile>>
  createChecksum(): Checksum
  /** Describes a fault that prevents mounting the layer. */
  checkMetadata?(): Promise<string | undefined>
}

export interface BlobDescriptor {
  readonly mediaType: string
  readonly digest: string
  readonly size: number
}

export interface LayerArchive {
  readonly sizeBytes: number
  /** Opens no file until it is read. */
  readonly content: AsyncIterable<Buffer>
}

export interface LayerContent {
  readonly diffId: string
  readonly chainId: string
  /** Only in the containerd store, which keeps a layer as it arrived, often compressed. */
  readonly blob?: BlobDescriptor
  /** The blob, or else the plain tar archive. Rejects if the layer is gone. */
  open(signal: AbortSignal): Promise<LayerArchive>
}

export interface ImageContent {
  /** The digest of `config`. */
  readonly id: string
  readonly config: Buffer
  /** Lowest first. */
  readonly layers: readonly LayerContent[]
}

export interface LayerStore {
  /** Reads only metadata. Undefined unless the store has exactly one complete build of the image. */
  readImage?(localId: string): Promise<ImageContent | undefined>
  /** Lowest first. Empty if the image is absent or not unpacked. */
  listLayers(localId: string): Promise<Layer[]>
  /** Moves aside the records that Docker cannot load, except those of the listed images. Resolves with their paths. */
  quarantineRecords?(listImageIds: () => Promise<string[]>): Promise<string[]>
  /** Deletes layers that outlived their images. */
  discard?(layers: readonly Layer[]): Promise<void>
}

export interface Damage {
  /** The `directory` or the `index` of a layer. Every image that has it is damaged. */
  readonly path: string
  readonly description: string
  /** The image cannot be exported, but its containers can run. */
  readonly isIndexOnly?: boolean
  /** The disk returned an error, which may be temporary. */
  readonly isUnreadable?: boolean
}

export interface LayerSurvey {
  /** The sizes of everything but directories, by absolute path within the layer. */
  readonly sizes: ReadonlyMap<string, number>
  /** Changes if a file is written, truncated, added or removed. */
  readonly fingerprint: string
  /** Estimates the size that the server measures in an upload. */
  readonly sizeBytes: number
}

export class DamagedIndexError extends Error {}

/** Leaves threads of Node.js's pool to the rest of the agent. */
const STAT_CONCURRENCY = 2
const UNDECODABLE = '\uFFFD'
/** EIO, EBADMSG and EUCLEAN. Node.js has no names for the last two, which report a corrupt file system. */
const DISK_ERRNOS = [-5, -74, -117]

export function isDiskError(error: unknown): boolean {
  const { errno = 0, syscall } = error as NodeJS.ErrnoException
  return syscall !== undefined && DISK_ERRNOS.includes(errno)
}

export function toHex(digest: string): string {
  return posix.basename(digest.replace('sha256:', ''))
}

/** Reads no file contents, and follows no symbolic links. */
export async function surveyLayer({ directory, index }: Layer, signal: AbortSignal): Promise<LayerSurvey> {
  const sizes = new Map<string, number>()
  let totalBytes = 0
  let changedAtMs = 0
  const count = (stats: Stats): void => {
    totalBytes += stats.size
    changedAtMs = Math.max(changedAtMs, stats.ctimeMs)
  }
  const linkedInodes = new Set<number>()
  let sizeBytes = 0
  const directories = ['/']
  for (const parent of directories) {
    signal.throwIfAborted()
    await forEachConcurrently(await listIfExists(join(directory, parent)), STAT_CONCURRENCY, async (name) => {
      const path = join(parent, name)
      const stats = await statIfExists(join(directory, path))
      if (stats === undefined) return
      sizeBytes += BLOCK_BYTES + Math.max(linkedInodes.has(stats.ino) ? 0 : stats.size, MIN_FILE_BYTES)
      if (stats.nlink > 1) linkedInodes.add(stats.ino)
      if (stats.isDirectory()) return void directories.push(path)
      sizes.set(path, stats.isFile() ? stats.size : 0)
      count(stats)
    })
  }
  const indexStats = index === undefined ? undefined : await statIfExists(index)
  if (indexStats) count(indexStats)
  sizeBytes = Math.max(sizeBytes, indexStats?.size ?? 0, MIN_FILE_BYTES)
  return { sizes, sizeBytes, fingerprint: `${sizes.size}:${totalBytes}:${changedAtMs}` }
}

export function statIfExists(path: string): Promise<Stats | undefined> {
  return lstat(path).catch(ignoreErrno('ENOENT'))
}

/** Compares all sizes first, which finds the damage of a power cut without reading the files. */
export async function compareFiles(
  layer: Layer,
  survey: LayerSurvey,
  isSizeOnly: boolean,
  signal: AbortSignal,
): Promise<Damage | undefined> {
  const { directory, index } = layer
  if (index === undefined) return undefined
  let expected: ReadonlyMap<string, ExpectedFile>
  try {
    expected = await layer.readIndex(signal)
  } catch (error) {
    const isZlibError = ['Z_BUF_ERROR', 'Z_DATA_ERROR'].includes((error as NodeJS.ErrnoException).code ?? '')
    const isUnreadable = isDiskError(error)
    if (!isZlibError && !isUnreadable && !(error instanceof DamagedIndexError)) throw error
    // If all files are empty, they were probably lost together with the index.
    const isIndexOnly = survey.sizes.size === 0 || [...survey.sizes.values()].some((size) => size > 0)
    return { path: index, description: `${index} is corrupt`, isIndexOnly, isUnreadable }
  }
  const files = [...expected].filter(([path, { size }]) => size > 0 && isComparable(path, survey))
  for (const [path, { size }] of files) {
    const actual = survey.sizes.get(path)
    if (actual === undefined) return { path: directory, description: `${path} is missing` }
    if (actual !== size) return { path: directory, description: `${path} has ${actual} bytes instead of ${size}` }
  }
  if (isSizeOnly) return undefined
  for (const [path, { checksum }] of files) {
    const actual = await computeChecksum(createReadStream(join(directory, path), { signal }), layer.createChecksum())
    if (actual !== checksum) return { path: directory, description: `${path} has the wrong checksum` }
  }
  return undefined
}

/** In base64. */
export async function computeChecksum(chunks: AsyncIterable<Buffer>, checksum: Checksum): Promise<string> {
  for await (const chunk of chunks) checksum.update(chunk)
  return checksum.digest().toString('base64')
}

/** A whiteout, or a file that was unpacked through a symbolic link, is not stored under its name. */
function isComparable(path: string, { sizes }: LayerSurvey): boolean {
  if (path.includes('/.wh.') || path.includes(UNDECODABLE)) return false
  for (let parent = posix.dirname(path); parent !== '/'; parent = posix.dirname(parent))
    if (sizes.has(parent)) return false
  return true
}
