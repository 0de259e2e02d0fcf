/** Loads an archive that omits the lowest layers of its images, which other images on this machine provide. */
import { createHash, randomUUID } from 'node:crypto'
import { posix } from 'node:path'
import { Readable } from 'node:stream'
import { detectCompression } from '../../lib/archive/compression.ts'
import { MANIFEST, MAX_JSON_BYTES, parseManifest } from '../../lib/domain/images/archive.ts'
import { computeChainIds, MISSING_LAYERS, readDiffIds } from '../../lib/domain/images/layer-offer.ts'
import { END_OF_ARCHIVE, peek, readTar, tarHeader, tarPadding } from '../../lib/domain/images/tar.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { LayerContent } from './integrity/layer.ts'
import { type ArchivedBlob, type PartialImage, packManifests } from './load-manifests.ts'
import { listLocalImages, verifyBase } from './local-layers.ts'
import type { LocalStore } from './local-store.ts'

export interface LoadedArchive {
  /** The names of the images, or Docker's IDs of those without one. */
  readonly names: readonly string[]
  /** The chain IDs of the omitted layers, which have just been verified. */
  readonly reusedLayers?: readonly string[]
}

interface ReceivedFile extends ArchivedBlob {
  /** Empty unless the file looks like JSON. */
  readonly json: Buffer
}

interface Received {
  /** By the path in the sender's archive. */
  readonly files: Map<string, ReceivedFile>
  /** Docker saves a repeated layer as a symbolic link. */
  readonly links: Map<string, string>
}

const MAX_TOTAL_JSON_BYTES = 4 * MAX_JSON_BYTES
const FILE_MODE = 0o644

/** Every failure asks for the whole image, because Docker has no distinct error for a layer that has just been removed. */
export async function loadPartial(store: LocalStore, input: Readable, signal: AbortSignal): Promise<LoadedArchive> {
  let images: readonly PartialImage[] = []
  async function* complete(): AsyncGenerator<Buffer> {
    const received = yield* forwardFiles(input)
    images = await resolveImages(store, received, signal)
    yield Buffer.concat([packManifests(images), END_OF_ARCHIVE])
  }
  const archive = Readable.from(complete(), { objectMode: false }).on('error', () => {})
  try {
    const names = await store.engine.load(archive, signal)
    // The containerd store accepts an image whose blobs are missing.
    const blobs = images.flatMap(({ base }) => base).filter(({ blob }) => blob !== undefined)
    for (const layer of blobs) await layer.open(signal)
    return { names, reusedLayers: images.flatMap(({ base }) => base.map(({ chainId }) => chainId)) }
  } catch (cause) {
    throw new Error(`${MISSING_LAYERS} (${errorMessage(cause)})`, { cause })
  } finally {
    archive.destroy()
  }
}

/** Renames all files, so that Docker finds no manifest until the omitted layers have been verified. */
async function* forwardFiles(input: Readable): AsyncGenerator<Buffer, Received> {
  const received: Received = { files: new Map(), links: new Map() }
  const chunks = input[Symbol.asyncIterator]()
  let jsonBytes = 0
  for await (const entry of readTar(chunks)) {
    const { type, size } = entry
    const path = posix.normalize(entry.name)
    if (type === 'symlink') received.links.set(path, posix.join(posix.dirname(path), entry.linkTarget))
    if (type !== 'file') continue
    const { head, content } = await peek(entry.content)
    const isJson = size <= MAX_JSON_BYTES && /^\s*[[{]/.test(head.toString('latin1', 0, 16))
    if (isJson) jsonBytes += size
    if (jsonBytes > MAX_TOTAL_JSON_BYTES) throw new Error('the configurations of the images are too large')
    const file = randomUUID()
    const hash = createHash('sha256')
    const json: Buffer[] = []
    yield tarHeader(file, size, FILE_MODE)
    for await (const chunk of content) {
      hash.update(chunk)
      if (isJson) json.push(chunk)
      yield chunk
    }
    yield tarPadding(size)
    const digest = `sha256:${hash.digest('hex')}`
    received.files.set(path, { file, digest, size, compression: detectCompression(head), json: Buffer.concat(json) })
  }
  for await (const _ of chunks);
  return received
}

async function resolveImages(
  store: LocalStore,
  { files, links }: Received,
  signal: AbortSignal,
): Promise<PartialImage[]> {
  const findFile = (name: string): ReceivedFile | undefined => {
    const path = posix.normalize(name)
    return files.get(links.get(path) ?? path)
  }
  const manifest = parseManifest(findFile(MANIFEST)?.json ?? Buffer.alloc(0))
  const localImages = await listLocalImages(store)
  const bases = new Map<string | undefined, readonly LayerContent[]>()
  const images: PartialImage[] = []
  for (const { Config, RepoTags, Layers } of manifest) {
    const config = findFile(Config)
    if (config === undefined) throw new Error(`the archive lacks the image configuration ${Config}`)
    const chainIds = computeChainIds(readDiffIds(config.json))
    const layerFiles = (Layers ?? []).map(findFile)
    const omittedCount = layerFiles.lastIndexOf(undefined) + 1
    const chainId = chainIds[omittedCount - 1]
    if (chainId !== undefined && !bases.has(chainId))
      bases.set(chainId, await verifyBase(store, localImages, { id: config.digest, chainId }, signal))
    const base = bases.get(chainId) ?? []
    if (base.length !== omittedCount || layerFiles.length !== chainIds.length)
      throw new Error('the layers do not match the image configuration')
    const layers = layerFiles.slice(omittedCount).filter((layer) => layer !== undefined)
    images.push({ references: RepoTags ?? [], config, base, layers })
  }
  return images
}
