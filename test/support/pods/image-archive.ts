/** Archives in the format of `docker save`, of images that only sleep. */
import { createHash } from 'node:crypto'
import { END_OF_ARCHIVE, tarHeader, tarPadding } from '../../../lib/domain/images/tar.ts'
import { machineArchitecture } from '../../../node-agent/machine/facts.ts'
import { sandboxImage } from '../../../node-agent/pods/sandbox-image.ts'

export interface ImageArchive {
  readonly id: string
  readonly bytes: Buffer
}

interface ImageOptions {
  readonly architecture?: string
  /** The size of a file in a second layer. */
  readonly fillerBytes?: number
}

export function packFiles(files: Readonly<Record<string, Buffer>>): Buffer {
  const entries = Object.entries(files).flatMap(([name, content]) => [
    tarHeader(name, content.length, 0o644),
    content,
    tarPadding(content.length),
  ])
  return Buffer.concat([...entries, END_OF_ARCHIVE])
}

/** Each `build` has another ID. */
export function buildImageArchive(name: string, build: string, options: ImageOptions = {}): ImageArchive {
  const { architecture = machineArchitecture(), fillerBytes = 16 } = options
  const sha256 = (content: Buffer): string => createHash('sha256').update(content).digest('hex')
  const layers = [sandboxImage().archive, packFiles({ build: Buffer.alloc(fillerBytes, build) })]
  const rootfs = { type: 'layers', diff_ids: layers.map((layer) => `sha256:${sha256(layer)}`) }
  const config = Buffer.from(JSON.stringify({ architecture, os: 'linux', config: { Entrypoint: ['/pause'] }, rootfs }))
  const layerFiles = Object.fromEntries(layers.map((layer) => [`${sha256(layer)}/layer.tar`, layer]))
  const manifest = [{ Config: `${sha256(config)}.json`, RepoTags: [name], Layers: Object.keys(layerFiles) }]
  const files = {
    ...layerFiles,
    [`${sha256(config)}.json`]: config,
    'manifest.json': Buffer.from(JSON.stringify(manifest)),
  }
  return { id: `sha256:${sha256(config)}`, bytes: packFiles(files) }
}
