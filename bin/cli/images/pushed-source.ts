/**
 * Reads images from a Docker on this host with `docker push`, which unlike `docker save` can leave layers out. A first
 * push is told that all layers exist, and delivers the configurations. The classic store adds the layers that it has
 * never pushed or pulled, which are usually the missing ones. Another push fetches any others.
 */
import { createHash } from 'node:crypto'
import { buffer, text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { childController } from '../../../lib/async/abort.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { readDiffIds } from '../../../lib/domain/images/layer-offer.ts'
import { type Build, blobPath, listBuilds } from '../../../lib/domain/images/oci-layout.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { compressLayer } from './archive-source.ts'
import { CHUNK_BYTES, type Content, type Spool } from './content.ts'
import { addTags, type DockerImage, probeRegistry, pushImage, removeTags, usesUnixSocket } from './docker.ts'
import { openPushEndpoint, type PushEndpoint } from './push-endpoint.ts'
import type { ImageSource, SourceBuild } from './source.ts'

export interface PushReader extends AsyncDisposable {
  /** Rejects if Docker cannot push the images here. So does the source's `readLayers`. */
  read(): Promise<ImageSource>
}

interface PushedBuild extends SourceBuild {
  /** The digests of the compressed layers, in the order of `diffIds`. */
  readonly blobs: readonly string[]
  /** Whether the image's ID covers `blobs`. In the classic store, it covers only the configuration. */
  readonly areBlobsVerified: boolean
}

const CONFIG_MEDIA_TYPE = /\.(?:container\.image|image\.config)\.v1\+json/
const MAX_DOCUMENT_BYTES = 4 * 1024 * 1024

export async function openPushReader(
  images: readonly DockerImage[],
  platform: string | undefined,
  spool: Spool,
  signal: AbortSignal,
): Promise<PushReader> {
  const pushes = childController(signal)
  let wantsLayer = (_digest: string): boolean => false
  const wants = (digest: string, mediaType: string): boolean =>
    CONFIG_MEDIA_TYPE.test(mediaType) || images.some(({ local }) => local.Id === digest) || wantsLayer(digest)
  const endpoint = await openPushEndpoint({ spool, wants, onError: (error) => pushes.abort(error) })
  const tags = new Map<string, string>()
  const layers = new Map<string, Content>()
  let builds: readonly PushedBuild[] = []

  async function push(): Promise<void> {
    await Promise.all([...tags.keys()].map((tag) => pushImage(tag, platform, pushes.signal)))
    const documents = await readDocuments(endpoint)
    builds = (await Promise.all(images.map((image) => findBuilds(image, endpoint, documents)))).flat()
  }

  /** Adds the pushed layers to `layers`, and returns those that have not been pushed. */
  async function compressPushedLayers(diffIds: readonly string[]): Promise<string[]> {
    for (const diffId of diffIds) {
      const blob = layers.has(diffId) ? undefined : await findLayer(diffId, builds, endpoint, signal)
      if (blob) layers.set(diffId, await compressLayer(blob, spool))
    }
    return diffIds.filter((diffId) => !layers.has(diffId))
  }

  async function readLayers(diffIds: readonly string[]): Promise<ReadonlyMap<string, Content>> {
    const missing = await compressPushedLayers(diffIds)
    if (missing.length === 0) return layers
    // The classic store may know a missing layer by several digests, so only the other layers can be listed.
    const others = builds.flatMap((build) => build.blobs.filter((_, at) => !missing.includes(build.diffIds[at] ?? '')))
    wantsLayer = (digest) => !others.includes(digest)
    await push()
    if ((await compressPushedLayers(missing)).length > 0) throw new Error('Docker has not pushed all layers')
    return layers
  }

  return {
    async read() {
      // On another host or in a VM, a push would deliver the image to any process that listens on this port there.
      if (!(await usesUnixSocket(signal))) throw new Error('Docker is remote')
      for (const [index, { local }] of images.entries()) tags.set(`${endpoint.repository}:${index}`, local.Id)
      // Waits for both, so that no tag is added after the tags have been removed.
      const outcomes = await Promise.allSettled([probeRegistry(endpoint.repository, signal), addTags(tags, signal)])
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
      if (!endpoint.wasReached()) throw new Error("Docker cannot reach this host's loopback address")
      await push()
      const serialize = limiter(1)
      return { builds, readLayers: (diffIds) => serialize(() => readLayers(diffIds)) }
    },
    async [Symbol.asyncDispose]() {
      pushes.abort()
      await removeTags([...tags.keys()])
      endpoint[Symbol.dispose]()
    },
  }
}

/** The manifests and configurations, by their paths in an OCI layout. */
async function readDocuments({ received }: PushEndpoint): Promise<Map<string, unknown>> {
  const documents = new Map<string, unknown>()
  for (const [digest, content] of received) {
    if (content.sizeBytes === 0 || content.sizeBytes > MAX_DOCUMENT_BYTES) continue
    const isJson = (await text(content.slice(0, 1).read())) === '{'
    if (isJson) documents.set(blobPath(digest), tryParseObject(await text(content.read())))
  }
  return documents
}

/** Starts from the digest that Docker has reported, and so ignores anything that another user has pushed. */
async function findBuilds(
  { reference, local }: DockerImage,
  { received, manifestDigests }: PushEndpoint,
  documents: ReadonlyMap<string, unknown>,
): Promise<PushedBuild[]> {
  const listFrom = (digests: readonly string[]): Build[] => {
    const index = { manifests: digests.map((digest) => ({ digest })) }
    return listBuilds({ documents: new Map(documents).set('index.json', index), hasFile: () => true })
  }
  const classic = listFrom([...manifestDigests]).findLast(({ id }) => id === local.Id)
  const found = classic ? [classic] : listFrom([local.Descriptor?.digest ?? local.Id])
  if (found.length === 0) throw new Error(`Docker has not pushed ${reference}`)
  const common = { image: reference, references: [reference], sizeBytes: local.Size ?? 0, areBlobsVerified: !classic }
  const read = (digest: string): AsyncIterable<Buffer> => (received.get(digest) as Content).read()
  const describe = async (build: Build): Promise<PushedBuild> => {
    const { id, architecture, rootDigest, layers } = build
    const config = await buffer(read(id))
    const digests = classic ? [] : [rootDigest]
    const manifests = classic ? [] : await Promise.all(build.manifests.map((digest) => text(read(digest))))
    return { ...common, id, architecture, config, digests, manifests, diffIds: readDiffIds(config), blobs: layers }
  }
  return Promise.all(found.map(describe))
}

async function findLayer(
  diffId: string,
  builds: readonly PushedBuild[],
  { received }: PushEndpoint,
  signal: AbortSignal,
): Promise<Content | undefined> {
  for (const { diffIds, blobs, areBlobsVerified } of builds) {
    const blob = received.get(blobs[diffIds.indexOf(diffId)] ?? '')
    if (blob && (areBlobsVerified || (await computeDiffId(blob, signal)) === diffId)) return blob
  }
  return undefined
}

async function computeDiffId(gzipped: Content, signal: AbortSignal): Promise<string> {
  const hash = createHash('sha256')
  await pipeline(gzipped.read(), createGunzip({ chunkSize: CHUNK_BYTES }), hash, { signal })
  return `sha256:${hash.digest('hex')}`
}
