/** The layers of the containerd image store. It syncs the blobs, but not the snapshots that it unpacks from them. */

import { createHash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { basename, join, posix } from 'node:path'
import { pipeline } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { createGunzip } from 'node:zlib'
import { limiter } from '../../../lib/async/limiter.ts'
import { computeDigest } from '../../../lib/domain/images/archive.ts'
import { computeChainIds } from '../../../lib/domain/images/layer-offer.ts'
import { NotTarError, readTar } from '../../../lib/domain/images/tar.ts'
import { type CommandResult, run } from '../../../lib/os/command.ts'
import { readTextIfExists } from '../../../lib/os/files.ts'
import {
  type BlobDescriptor,
  type Checksum,
  computeChecksum,
  DamagedIndexError,
  type ExpectedFile,
  type ImageContent,
  type Layer,
  type LayerArchive,
  type LayerStore,
  toHex,
} from './layer.ts'

export interface ContainerdLocation {
  readonly root: string
  readonly address: string
  readonly namespace: string
}

/** An OCI index, manifest or configuration. */
interface Document {
  readonly manifests?: readonly BlobDescriptor[]
  readonly config?: BlobDescriptor
  readonly layers?: readonly BlobDescriptor[]
  readonly os?: string
  readonly rootfs?: { readonly diff_ids?: readonly string[] }
}

interface Mount {
  readonly Source: string
  readonly Options: readonly string[]
}

const GZIP_MAGIC = '1f8b'
const LOWER_OPTION = 'lowerdir='
/** A fixed name, so that the next verification removes a view that a crash left behind. */
const VIEW = 'flotilla-verify'

const serializeViews = limiter(1)

export function openContainerdStore(location: ContainerdLocation): LayerStore {
  return {
    readImage: async (localId) => {
      const builds = await readBuilds(location, localId)
      return builds.length === 1 ? builds[0] : undefined
    },
    listLayers: (localId) => listLayers(location, localId),
    // The lease of an interrupted pull keeps its snapshots. containerd refuses to remove one that a container uses.
    discard: async (layers) => {
      for (const { chainId, directory } of layers.toReversed())
        if (existsSync(directory)) await run('ctr', snapshotArguments(location, 'rm', chainId))
    },
  }
}

/** Leaves out attestations, and the platforms that lack a blob. */
async function readBuilds(location: ContainerdLocation, digest: string): Promise<ImageContent[]> {
  const { manifests = [], config: descriptor, layers: blobs = [] } = await readDocument(location, digest)
  if (descriptor === undefined) {
    const builds: ImageContent[] = []
    for (const manifest of manifests) builds.push(...(await readBuilds(location, manifest.digest)))
    return builds
  }
  if (![descriptor, ...blobs].every((blob) => existsSync(blobPath(location, blob.digest)))) return []
  const config = await readFile(blobPath(location, descriptor.digest))
  const { os, rootfs }: Document = JSON.parse(config.toString())
  const diffIds = rootfs?.diff_ids ?? []
  if (os !== 'linux' || diffIds.length !== blobs.length || computeDigest(config) !== descriptor.digest) return []
  const chainIds = computeChainIds(diffIds)
  const layers = blobs.map((blob, position) => ({
    diffId: diffIds[position] ?? '',
    chainId: chainIds[position] ?? '',
    blob: { mediaType: blob.mediaType, digest: blob.digest, size: blob.size },
    open: (signal: AbortSignal) => openBlob(blobPath(location, blob.digest), signal),
  }))
  return [{ id: descriptor.digest, config, layers }]
}

async function openBlob(path: string, signal: AbortSignal): Promise<LayerArchive> {
  async function* read(): AsyncGenerator<Buffer> {
    yield* createReadStream(path, { signal })
  }
  return { sizeBytes: (await stat(path)).size, content: read() }
}

/** Of an image for several platforms, the one that is unpacked. */
async function listLayers(location: ContainerdLocation, digest: string): Promise<Layer[]> {
  const { manifests = [], config, layers: blobs = [] } = await readDocument(location, digest)
  for (const manifest of manifests) {
    const layers = await listLayers(location, manifest.digest)
    if (layers.length > 0) return layers
  }
  if (config === undefined) return []
  const chainIds = computeChainIds((await readDocument(location, config.digest)).rootfs?.diff_ids ?? [])
  const top = chainIds.at(-1)
  const directories = top === undefined ? [] : await serializeViews(() => findSnapshotDirectories(location, top))
  if (directories.length !== blobs.length) return []
  return directories.map((directory, position) => {
    const blob = blobPath(location, blobs[position]?.digest ?? '')
    return {
      chainId: chainIds[position] ?? '',
      directory,
      // A pull skips the blob of a layer that is already unpacked.
      index: existsSync(blob) ? blob : undefined,
      readIndex: (signal) => readLayerBlob(blob, signal),
      createChecksum,
    }
  })
}

/** Lowest first. containerd reveals them only as the mount options of a view, which is never mounted. */
async function findSnapshotDirectories(location: ContainerdLocation, chainId: string): Promise<string[]> {
  const view = async (): Promise<CommandResult> => {
    const result = await run('ctr', snapshotArguments(location, 'view', '--mounts', VIEW, chainId))
    await run('ctr', snapshotArguments(location, 'rm', VIEW))
    return result
  }
  const first = await view()
  const { code, stdout, stderr } = first.stderr.includes('already exists') ? await view() : first
  if (code !== 0 && stderr.includes('not found')) return []
  if (code !== 0) throw new Error(`ctr cannot read the snapshot ${chainId}: ${stderr.trim()}`)
  const [mount]: Mount[] = JSON.parse(stdout)
  if (mount === undefined) return []
  const lower = mount.Options.find((option) => option.startsWith(LOWER_OPTION))
  return lower ? lower.slice(LOWER_OPTION.length).split(':').toReversed() : [mount.Source]
}

function snapshotArguments({ address, namespace }: ContainerdLocation, ...words: readonly string[]): string[] {
  return ['--address', address, '--namespace', namespace, 'snapshots', '--snapshotter', 'overlayfs', ...words]
}

function blobPath({ root }: ContainerdLocation, digest: string): string {
  return join(root, 'io.containerd.content.v1.content', 'blobs', 'sha256', toHex(digest))
}

async function readDocument(location: ContainerdLocation, digest: string): Promise<Document> {
  return JSON.parse((await readTextIfExists(blobPath(location, digest))) ?? '{}')
}

function createChecksum(): Checksum {
  return createHash('sha256')
}

/** Lists no files for a compression other than gzip. */
async function readLayerBlob(path: string, signal: AbortSignal): Promise<Map<string, ExpectedFile>> {
  const digest = await computeChecksum(createReadStream(path, { signal }), createChecksum())
  if (Buffer.from(digest, 'base64').toString('hex') !== basename(path)) throw new DamagedIndexError()
  const isGzip = (await buffer(createReadStream(path, { end: 1 }))).toString('hex') === GZIP_MAGIC
  const raw = createReadStream(path, { signal })
  const archive = isGzip ? pipeline(raw, createGunzip(), () => {}) : raw
  const files = new Map<string, ExpectedFile>()
  try {
    for await (const { name, type, size, content } of readTar(archive)) {
      const file = posix.resolve('/', name)
      // A later entry replaces an earlier one, and a sparse file is archived under a placeholder name.
      if (type !== 'file' || name.includes('GNUSparseFile.')) files.delete(file)
      else files.set(file, { size, checksum: await computeChecksum(content, createChecksum()) })
    }
  } catch (error) {
    if (!(error instanceof NotTarError)) throw error
  } finally {
    archive.destroy()
  }
  return files
}
