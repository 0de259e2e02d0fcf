/** Finds out whether an image was pulled, for versions of the containerd image store that do not report it. */
import { text } from 'node:stream/consumers'
import { readTar } from '../../../lib/domain/images/tar.ts'
import { saveImages } from '../../cli/images/docker.ts'
import { isBuildOfProject, type LocalImage } from './local-image.ts'

/** Fits the index of one platform and its provenance. */
const MAX_INDEX_BYTES = 1024
const MAX_ARCHIVE_INDEX_BYTES = 1024 * 1024
/** containerd labels content with the registries that it was pulled from or pushed to. */
const SOURCE_ANNOTATION = 'containerd.io/distribution.source.'

/** Reads the image's whole archive, so an image for several platforms, like most public ones, is presumed pulled. */
export async function addOrigin(image: LocalImage, projectName: string, signal: AbortSignal): Promise<LocalImage> {
  const { Descriptor, Identity } = image
  const isKnown = Identity?.Pull?.length || Identity?.Build?.length || isBuildOfProject(image, projectName)
  if (!Descriptor || isKnown) return image
  const isSinglePlatform = /\.manifest\.v\d/.test(Descriptor.mediaType) || Descriptor.size <= MAX_INDEX_BYTES
  if (!isSinglePlatform) return image
  const index = await readArchiveIndex(image.Id, signal).catch(() => signal.throwIfAborted())
  const isLocal = typeof index === 'string' && !index.includes(SOURCE_ANNOTATION)
  return isLocal ? { ...image, Identity: { Build: [{}] } } : image
}

async function readArchiveIndex(id: string, signal: AbortSignal): Promise<string | undefined> {
  const archive = saveImages([id], undefined, signal)
  try {
    for await (const { name, size, content } of readTar(archive))
      if (name === 'index.json' && size <= MAX_ARCHIVE_INDEX_BYTES) return await text(content)
    return undefined
  } finally {
    archive.destroy()
  }
}
