/** The manifests with which Docker loads an image on top of layers that it already has. */
import { randomUUID } from 'node:crypto'
import { qualifyReference } from '../../crds/image/reference.ts'
import { computeDigest, MANIFEST, OMITTED_LAYER } from '../../lib/domain/images/archive.ts'
import { END_OF_ARCHIVE, packFile } from '../../lib/domain/images/tar.ts'
import type { BlobDescriptor, LayerContent } from './integrity/layer.ts'

export interface ArchivedBlob {
  /** The path in the archive that Docker reads. */
  readonly file: string
  readonly digest: string
  readonly size: number
  readonly compression: string | undefined
}

export interface PartialImage {
  readonly references: readonly string[]
  readonly config: ArchivedBlob
  /** The omitted layers, which are below `layers`. */
  readonly base: readonly LayerContent[]
  readonly layers: readonly ArchivedBlob[]
}

const MANIFEST_TYPE = 'application/vnd.docker.distribution.manifest.v2+json'
const OCI_INDEX_TYPE = 'application/vnd.oci.image.index.v1+json'
const OCI_MANIFEST_TYPE = 'application/vnd.oci.image.manifest.v1+json'
const CONFIG_TYPE = 'application/vnd.docker.container.image.v1+json'
const LAYER_TYPE = 'application/vnd.docker.image.rootfs.diff.tar'
const COMPRESSED_LAYER_TYPES: Readonly<Record<string, string>> = {
  gzip: `${LAYER_TYPE}.gzip`,
  zstd: 'application/vnd.oci.image.layer.v1.tar+zstd',
}

/** Returns tar entries. */
export function packManifests(images: readonly PartialImage[]): Buffer {
  const reusesBlobs = images.some(({ base }) => base.some(({ blob }) => blob !== undefined))
  return reusesBlobs ? packOciLayout(images) : packDockerManifest(images)
}

/** The classic store does not open the file of a layer whose chain ID it has. */
function packDockerManifest(images: readonly PartialImage[]): Buffer {
  const entries = images.map(({ references, config, base, layers }) => ({
    Config: config.file,
    RepoTags: references,
    Layers: [...base.map(() => OMITTED_LAYER), ...layers.map(({ file }) => file)],
  }))
  return packFile(MANIFEST, toJson(entries))
}

/** containerd requires every file of a manifest.json, but looks up the blobs of an OCI layout in its content store. */
function packOciLayout(images: readonly PartialImage[]): Buffer {
  const files: Buffer[] = []
  const manifests: object[] = []
  for (const { references, config, base, layers } of images) {
    const manifest = toJson({
      schemaVersion: 2,
      mediaType: MANIFEST_TYPE,
      config: { mediaType: CONFIG_TYPE, digest: config.digest, size: config.size },
      layers: [...base.map(({ blob }) => blob), ...layers.map(describeLayer)],
    })
    files.push(packFile(randomUUID(), manifest))
    const descriptor = { mediaType: MANIFEST_TYPE, digest: computeDigest(manifest), size: manifest.length }
    if (references.length === 0) manifests.push(descriptor)
    for (const reference of references) manifests.push(withName(descriptor, reference))
  }
  return Buffer.concat([...files, ...packIndex(manifests)])
}

/** A whole archive without layers or a configuration, in which `reference` names `root`, one of the `manifests`. */
export function packAlias(reference: string, root: Buffer, manifests: readonly Buffer[]): Buffer {
  const document: { mediaType?: string; config?: object } = JSON.parse(root.toString())
  const mediaType = document.mediaType ?? (document.config ? OCI_MANIFEST_TYPE : OCI_INDEX_TYPE)
  const descriptor = { mediaType, digest: computeDigest(root), size: root.length }
  const files = manifests.map((manifest) => packFile(randomUUID(), manifest))
  return Buffer.concat([...files, ...packIndex([withName(descriptor, reference)]), END_OF_ARCHIVE])
}

function packIndex(manifests: readonly object[]): Buffer[] {
  return [
    packFile('index.json', toJson({ schemaVersion: 2, manifests })),
    packFile('oci-layout', toJson({ imageLayoutVersion: '1.0.0' })),
  ]
}

function withName(descriptor: BlobDescriptor, reference: string): object {
  return { ...descriptor, annotations: { 'io.containerd.image.name': qualifyReference(reference) } }
}

function describeLayer({ digest, size, compression = '' }: ArchivedBlob): BlobDescriptor {
  return { mediaType: COMPRESSED_LAYER_TYPES[compression] ?? LAYER_TYPE, digest, size }
}

function toJson(value: object): Buffer {
  return Buffer.from(JSON.stringify(value))
}
