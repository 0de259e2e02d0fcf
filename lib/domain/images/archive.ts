/** Reads the archives of `docker save` as streams. */
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import * as z from 'zod'
import { normalizeReference, shortImageId } from '../../../crds/image/reference.ts'
import { tryParseObject } from '../../encoding/json.ts'
import { type Build, blobPath, listBuilds } from './oci-layout.ts'
import type { SourceDigests } from './source-digests.ts'
import { END_OF_ARCHIVE, NotTarError, packFile, readTar, type TarEntry, tarHeader, tarPadding } from './tar.ts'

export interface ArchivedImage {
  /** The digest of the image's configuration. */
  readonly id: string
  /** Normalized. Empty for an image that was saved by ID. */
  readonly references: readonly string[]
  readonly architecture: string | undefined
  readonly sizeBytes: number
}

export interface LocatedBuild extends ArchivedImage, SourceDigests {
  /** Equal for the builds of an image for several platforms. */
  readonly image: string
  readonly config: Buffer
  /** Whether manifest.json has it, which is all that the classic store reads. */
  readonly isListed: boolean
  /** Lowest first. Undefined for a layer that the archive lacks. */
  readonly layerFiles: readonly (ArchivedFile | undefined)[]
}

/** The path in a manifest of a layer that the archive omits. */
export const OMITTED_LAYER = 'omitted'
export const MANIFEST = 'manifest.json'
export const MAX_JSON_BYTES = 4 * 1024 * 1024
const MAX_ENTRIES = 50_000
const MAX_PATH_LENGTH = 1_024
const FILE_MODE = 0o644
/** The names under which Docker saves layers and configurations. */
const BLOB_NAME = /^(?:blobs\/sha256\/[0-9a-f]{64}|[0-9a-f]{64}(?:\.json|\/layer\.tar))$/

const Manifest = z.array(
  z.object({ Config: z.string(), RepoTags: z.array(z.string()).nullish(), Layers: z.array(z.string()).nullish() }),
)
type ManifestEntry = z.infer<typeof Manifest>[number]

export interface ArchivedFile {
  readonly offset: number
  readonly size: number
  /** Known for files that are small enough to be a configuration. */
  readonly digest?: string
  readonly architecture?: string
}

interface ArchiveIndex {
  entryCount: number
  manifest: z.infer<typeof Manifest> | undefined
  readonly files: Map<string, ArchivedFile>
  /** Docker saves a repeated layer as a symbolic link. */
  readonly links: Map<string, string>
}

/** Returns undefined unless the input is an uncompressed tar archive with Docker's manifest. Throws if it is damaged. */
export async function listArchivedImages(chunks: AsyncIterable<Buffer>): Promise<ArchivedImage[] | undefined> {
  const index = createIndex()
  try {
    for await (const entry of readTar(chunks)) await addToIndex(entry, index)
  } catch (error) {
    if (error instanceof NotTarError) return undefined
    throw error
  }
  return index.manifest?.map((entry) => describeImage(entry, index))
}

/** Keeps all JSON files in memory, so it is only for the user's own archives. Throws if the input is damaged. */
export async function locateBuilds(chunks: AsyncIterable<Buffer>): Promise<LocatedBuild[]> {
  const index = createIndex()
  const documents = new Map<string, unknown>()
  const jsonFiles = new Map<string, Buffer>()
  for await (const entry of readTar(chunks)) {
    const content = await addToIndex(entry, index)
    const document = content && parseDocument(content)
    if (!content || !document) continue
    documents.set(posix.normalize(entry.name), document)
    jsonFiles.set(posix.normalize(entry.name), content)
  }
  const findFile = (path: string): ArchivedFile | undefined => index.files.get(resolvePath(path, index))
  const hasFile = (path: string): boolean => index.files.has(path)
  const intact = [...documents].filter(
    ([path]) => path === 'index.json' || path === blobPath(findFile(path)?.digest ?? ''),
  )
  const verified = listBuilds({ documents: new Map(intact), hasFile })
  const locate = (entry: ManifestEntry, image: string): LocatedBuild => {
    const described = describeImage(entry, index)
    const config = jsonFiles.get(resolvePath(entry.Config, index))
    if (config === undefined) throw new Error(`the image configuration ${entry.Config} is damaged`)
    const sources = verified.filter(({ id }) => id === described.id)
    const digests = sources.map(({ rootDigest }) => rootDigest)
    const manifestPaths = sources.flatMap((source) => source.manifests).map(blobPath)
    const manifests = manifestPaths.flatMap((path) => jsonFiles.get(path)?.toString() ?? [])
    const isListed = (index.manifest ?? []).some(({ Config }) => findFile(Config)?.digest === described.id)
    return { ...described, image, config, digests, manifests, isListed, layerFiles: (entry.Layers ?? []).map(findFile) }
  }
  // In manifest.json, the containerd store lists only the platform of the host that saved the archive.
  const listed = (index.manifest ?? []).map((entry, position) => locate(entry, String(position)))
  const builds = listBuilds({ documents, hasFile })
  const hasUnlistedBuild = builds.some((build) => !listed.some(({ id }) => id === build.id))
  const isMultiPlatform = new Set(builds.map(({ image }) => image)).size < builds.length
  if (!hasUnlistedBuild && !isMultiPlatform) return listed
  return builds.map((build) => locate(toManifestEntry(build), build.image))
}

/**
 * Rewrites an archive from an untrusted source, so that loading it can add only the image with this ID, and no name but
 * `reference`. Only layers and configurations pass. Docker loads nothing without the manifest, which is written last and
 * only if the configuration has the right digest; Docker then checks the layers against that configuration. The
 * archive need not have the lowest `omittedCount` layers.
 */
export async function* restrictArchive(
  chunks: AsyncIterable<Buffer>,
  id: string,
  reference?: string,
  omittedCount = 0,
): AsyncGenerator<Buffer> {
  const index = createIndex()
  for await (const entry of readTar(chunks)) {
    const smallContent = await addToIndex(entry, index)
    if (entry.type !== 'file' || !BLOB_NAME.test(posix.normalize(entry.name))) continue
    yield tarHeader(posix.normalize(entry.name), entry.size, FILE_MODE)
    yield* smallContent ? [smallContent] : entry.content
    yield tarPadding(entry.size)
  }
  const image = index.manifest?.find(({ Config }) => index.files.get(resolvePath(Config, index))?.digest === id)
  if (image === undefined) throw new Error(`the archive does not contain the image ${shortImageId(id)}`)
  const requireFile = (path: string): string => {
    const resolved = resolvePath(path, index)
    if (!BLOB_NAME.test(resolved) || !index.files.has(resolved))
      throw new Error('the archive lacks a file of the image')
    return resolved
  }
  const layers = (image.Layers ?? []).map((path, position) =>
    position < omittedCount ? OMITTED_LAYER : requireFile(path),
  )
  yield finishArchive([{ Config: requireFile(image.Config), RepoTags: reference ? [reference] : null, Layers: layers }])
}

export function finishArchive(entries: readonly ManifestEntry[]): Buffer {
  const manifest = Buffer.from(JSON.stringify(entries))
  return Buffer.concat([packFile(MANIFEST, manifest), END_OF_ARCHIVE])
}

function toManifestEntry({ id, reference, layers }: Build): ManifestEntry {
  return { Config: blobPath(id), RepoTags: reference ? [reference] : null, Layers: layers.map(blobPath) }
}

function describeImage({ Config, RepoTags, Layers }: ManifestEntry, index: ArchiveIndex): ArchivedImage {
  const config = index.files.get(resolvePath(Config, index))
  if (config?.digest === undefined) throw new Error(`the archive lacks the image configuration ${Config}`)
  const layerSizes = (Layers ?? []).map((layer) => index.files.get(resolvePath(layer, index))?.size ?? 0)
  return {
    id: config.digest,
    references: (RepoTags ?? []).map(normalizeReference),
    architecture: config.architecture,
    sizeBytes: layerSizes.reduce((sum, size) => sum + size, 0),
  }
}

function createIndex(): ArchiveIndex {
  return { entryCount: 0, manifest: undefined, files: new Map(), links: new Map() }
}

/** Consumes and returns the content of a small file. That of a large one is left unread. */
async function addToIndex(entry: TarEntry, index: ArchiveIndex): Promise<Buffer | undefined> {
  index.entryCount += 1
  if (index.entryCount > MAX_ENTRIES) throw new Error(`the archive has more than ${MAX_ENTRIES} files`)
  const { type, offset, size, linkTarget } = entry
  if (entry.name.length + linkTarget.length > MAX_PATH_LENGTH) throw new Error('a path in the archive is too long')
  const name = posix.normalize(entry.name)
  if (type === 'symlink') index.links.set(name, posix.join(posix.dirname(name), linkTarget))
  if (type !== 'file') return undefined
  index.files.set(name, { offset, size })
  if (size > MAX_JSON_BYTES) return undefined
  const content = await buffer(entry.content)
  if (name === MANIFEST) index.manifest = parseManifest(content)
  const digest = computeDigest(content)
  const architecture = readArchitecture(content)
  index.files.set(name, { offset, size, digest, ...(architecture && { architecture }) })
  return content
}

export function parseManifest(content: Buffer): z.infer<typeof Manifest> {
  try {
    return Manifest.parse(JSON.parse(content.toString()))
  } catch (cause) {
    throw new Error(`the archive has an invalid ${MANIFEST}`, { cause })
  }
}

function parseDocument(content: Buffer): object | undefined {
  const isJson = content.toString('latin1', 0, 16).trimStart().startsWith('{')
  return isJson ? tryParseObject(content.toString()) : undefined
}

function readArchitecture(content: Buffer): string | undefined {
  const config: { architecture?: unknown } | undefined = parseDocument(content)
  const architecture = config?.architecture
  return typeof architecture === 'string' && /^\w{1,32}$/.test(architecture) ? architecture : undefined
}

function resolvePath(path: string, { links }: ArchiveIndex): string {
  const name = posix.normalize(path)
  return links.get(name) ?? name
}

export function computeDigest(content: Buffer): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`
}
