/** Identifies and measures an image layer from an untrusted source, as Docker would unpack it. */
import { createHash } from 'node:crypto'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { BLOCK_BYTES, MIN_FILE_BYTES, peek, readTar } from '../../lib/domain/images/tar.ts'
import { ImageRestrictionError } from '../../lib/domain/server-api/namespace-images.ts'

export interface MeasuredLayer {
  /** The digest of the uncompressed layer, by which a configuration names it. */
  readonly diffId: string
  readonly sizeBytes: number
}

/** bzip2, xz, zstd and its skippable frames, which Docker also unpacks. */
const OTHER_COMPRESSION = /^(?:425a68|fd377a585a00|28b52ffd|5.2a4d18)/

/** Undefined for a file that is not a layer. Throws for a layer that cannot be measured. */
export function detectLayerFormat(head: Buffer): 'gzip' | 'tar' | undefined {
  const magic = head.toString('hex', 0, 6)
  if (magic.startsWith('1f8b08')) return 'gzip'
  if (OTHER_COMPRESSION.test(magic))
    throw new ImageRestrictionError(
      'a layer is compressed with zstd, xz or bzip2; build the image with gzip or uncompressed layers',
    )
  if (head.length < BLOCK_BYTES) return undefined
  return isEmptyTar(head) || head.toString('latin1', 257, 262) === 'ustar' ? 'tar' : undefined
}

function isEmptyTar(head: Buffer): boolean {
  return head.subarray(0, BLOCK_BYTES).every((byte) => byte === 0)
}

/** `checkSize` receives the size so far, and throws to stop unpacking. */
export async function measureLayer(
  content: AsyncIterable<Buffer>,
  format: 'gzip' | 'tar',
  checkSize: (sizeBytes: number) => void,
): Promise<MeasuredLayer> {
  const hash = createHash('sha256')
  let sizeBytes = 0
  async function* count(unpacked: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of unpacked) {
      hash.update(chunk)
      sizeBytes += chunk.length
      checkSize(sizeBytes)
      yield chunk
    }
  }
  const readFiles = async (unpacked: AsyncIterable<Buffer>): Promise<void> => {
    const tar = await peek(unpacked)
    if (detectLayerFormat(tar.head) !== 'tar') throw new Error('a compressed layer is not a tar archive')
    const chunks = count(tar.content)
    const entries = isEmptyTar(tar.head) ? [] : readTar(chunks)
    for await (const { size, mayExpand } of entries) {
      if (mayExpand)
        throw new ImageRestrictionError('a layer has a sparse or malformed file; build the image with "docker build"')
      sizeBytes += Math.max(0, MIN_FILE_BYTES - size)
    }
    // The digest also covers the bytes after the end marker.
    for await (const _ of chunks);
  }
  await (format === 'gzip' ? pipeline(content, createGunzip(), readFiles) : readFiles(content))
  return { diffId: `sha256:${hash.digest('hex')}`, sizeBytes }
}
