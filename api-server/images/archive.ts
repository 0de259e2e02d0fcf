/**
 * Rewrites the archive of a namespace while it streams to the machines. Only layers pass, and an image may use only
 * those, on top of a base that the server has approved. The archive's own manifests and file names are ignored, so they
 * can neither set a tag nor claim a digest.
 */

import { randomUUID } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { shortImageId } from '../../crds/image/reference.ts'
import { computeDigest, OMITTED_LAYER } from '../../lib/domain/images/archive.ts'
import { computeChainIds } from '../../lib/domain/images/layer-offer.ts'
import {
  END_OF_ARCHIVE,
  MIN_FILE_BYTES,
  packFile,
  peek,
  readTar,
  tarHeader,
  tarPadding,
} from '../../lib/domain/images/tar.ts'
import { ImageRestrictionError, type LoadRequest } from '../../lib/domain/server-api/namespace-images.ts'
import { tryParseObject } from '../../lib/encoding/json.ts'
import type { UploadPlan } from './base-layers.ts'
import { ImageConfig, withOwnerLabel } from './config.ts'
import { detectLayerFormat, measureLayer } from './layer.ts'
import { type ImageLimits, requireWithin } from './limits.ts'

export interface CheckedImage {
  /** Differs from the ID in the request, because the configuration has gained the owner's label. */
  readonly id: string
  readonly originalId: string
  readonly references: readonly string[]
  readonly sizeBytes: number
}

export interface CheckedArchive {
  readonly images: readonly CheckedImage[]
  /** The configurations and the manifest. Docker loads nothing until they are written. */
  readonly trailer: Buffer
}

interface Contents {
  /** By the digest of the uncompressed content. */
  readonly layers: Map<string, { readonly file: string; readonly sizeBytes: number }>
  /** By digest. */
  readonly configs: Map<string, Buffer>
}

type Write = (chunk: Buffer) => Promise<void>

const MAX_CONFIG_BYTES = 1024 * 1024
/** The server keeps all configurations of a load in memory, and parses them without yielding. */
const MAX_TOTAL_CONFIG_BYTES = 2 * MAX_CONFIG_BYTES
const MAX_ENTRIES = 10_000
const FILE_MODE = 0o644

/** Rejects if an image is incomplete or too large. The names in `request` must be the namespace's. */
export async function checkArchive(
  input: AsyncIterable<Buffer>,
  request: LoadRequest,
  limits: ImageLimits,
  write: Write,
  baseSizes: UploadPlan['baseSizes'] = new Map(),
): Promise<CheckedArchive> {
  const contents = await forwardLayers(input, request, limits, write)
  const images: CheckedImage[] = []
  const configFiles: Buffer[] = []
  const manifest: object[] = []
  for (const { id: originalId, references } of request.images) {
    const [name] = references
    const config = ImageConfig.safeParse(tryParseObject(contents.configs.get(originalId)?.toString() ?? '')).data
    if (config?.architecture !== request.architecture)
      throw new Error(`the archive has no valid configuration of ${name} for linux/${request.architecture}`)
    const diffIds = config.rootfs.diff_ids ?? []
    const chainIds = computeChainIds(diffIds)
    const omittedCount = chainIds.findLastIndex((chainId) => baseSizes.has(chainId)) + 1
    const baseBytes = baseSizes.get(chainIds[omittedCount - 1] ?? '') ?? 0
    const layers = diffIds.slice(omittedCount).map((diffId) => {
      const layer = contents.layers.get(diffId)
      if (layer) return layer
      throw new Error(`the archive lacks the layer ${shortImageId(diffId)} of ${name}; create it with "docker save"`)
    })
    const labeled = Buffer.from(JSON.stringify(withOwnerLabel(config, limits.namespace)))
    const sizeBytes = layers.reduce((sum, layer) => sum + layer.sizeBytes, baseBytes + labeled.length)
    requireWithin(limits, 'imageBytes', sizeBytes, `the image ${name}`)
    const configName = uniqueName('json')
    images.push({ id: computeDigest(labeled), originalId, references, sizeBytes })
    configFiles.push(packFile(configName, labeled))
    const paths = [...diffIds.slice(0, omittedCount).map(() => OMITTED_LAYER), ...layers.map(({ file }) => file)]
    manifest.push({ Config: configName, RepoTags: references, Layers: paths })
  }
  const manifestFile = packFile('manifest.json', Buffer.from(JSON.stringify(manifest)))
  return { images, trailer: Buffer.concat([...configFiles, manifestFile, END_OF_ARCHIVE]) }
}

async function forwardLayers(
  input: AsyncIterable<Buffer>,
  request: LoadRequest,
  limits: ImageLimits,
  write: Write,
): Promise<Contents> {
  const contents: Contents = { layers: new Map(), configs: new Map() }
  let entryCount = 0
  let totalBytes = 0
  const checkSize = (fileBytes: number): void => {
    requireWithin(limits, 'imageBytes', fileBytes, 'an unpacked layer')
    requireWithin(limits, 'totalBytes', totalBytes + fileBytes, 'the unpacked archive')
  }
  for await (const entry of readTar(input)) {
    entryCount += 1
    if (entryCount > MAX_ENTRIES) throw new Error(`the archive has more than ${MAX_ENTRIES} files`)
    if (entry.type !== 'file') continue
    checkSize(entry.size)
    const { head, content } = await peek(entry.content)
    const format = detectLayerFormat(head)
    if (format === undefined) {
      totalBytes += entry.size
      await collectConfig(content, entry.size, request, contents)
      continue
    }
    const file = uniqueName('tar')
    let writtenBytes = 0
    async function* forward(): AsyncGenerator<Buffer> {
      for await (const chunk of content) {
        await write(chunk)
        writtenBytes += chunk.length
        yield chunk
      }
    }
    await write(tarHeader(file, entry.size, FILE_MODE))
    const measured = await measureLayer(forward(), format, checkSize)
    // After a short entry, Docker would read the content of the next one as headers.
    if (writtenBytes !== entry.size) throw new Error('a compressed layer has data after its end')
    await write(tarPadding(entry.size))
    const sizeBytes = Math.max(measured.sizeBytes, entry.size, MIN_FILE_BYTES)
    contents.layers.set(measured.diffId, { file, sizeBytes })
    totalBytes += sizeBytes
  }
  return contents
}

/** Consumes the file, and keeps it if it is the configuration of a requested image. */
async function collectConfig(
  content: AsyncIterable<Buffer>,
  sizeBytes: number,
  { images }: LoadRequest,
  { configs }: Contents,
): Promise<void> {
  if (sizeBytes > MAX_CONFIG_BYTES) {
    for await (const _ of content);
    return
  }
  const bytes = await buffer(content)
  const digest = computeDigest(bytes)
  if (images.some(({ id }) => id === digest)) configs.set(digest, bytes)
  const totalBytes = images.reduce((sum, { id }) => sum + (configs.get(id)?.length ?? 0), 0)
  if (totalBytes > MAX_TOTAL_CONFIG_BYTES)
    throw new ImageRestrictionError('the configurations of the images are too large; load fewer images at a time')
}

/** containerd locks and resumes a partial import by its file name, so no two loads may share one. */
function uniqueName(extension: string): string {
  return `${randomUUID()}.${extension}`
}
