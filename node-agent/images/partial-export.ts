/** Exports the upper layers of an image from the store's files, because `docker save` reads all layers. */
import { createHash } from 'node:crypto'
import { finishArchive, OMITTED_LAYER } from '../../lib/domain/images/archive.ts'
import { blobPath } from '../../lib/domain/images/oci-layout.ts'
import { packFile, tarHeader, tarPadding } from '../../lib/domain/images/tar.ts'
import type { ImageContent } from './integrity/layer.ts'

const FILE_MODE = 0o644

/** Fails before the manifest if a layer is damaged. */
export async function* exportPartial(
  { id, config, layers }: ImageContent,
  omittedCount: number,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const paths = layers.slice(0, omittedCount).map(() => OMITTED_LAYER)
  for (const layer of layers.slice(omittedCount)) {
    const digest = layer.blob?.digest ?? layer.diffId
    const path = blobPath(digest)
    const isRepeated = paths.includes(path)
    paths.push(path)
    if (isRepeated) continue
    const { sizeBytes, content } = await layer.open(signal)
    const hash = createHash('sha256')
    yield tarHeader(path, sizeBytes, FILE_MODE)
    for await (const chunk of content) {
      hash.update(chunk)
      yield chunk
    }
    if (`sha256:${hash.digest('hex')}` !== digest) throw new Error('its copy is damaged')
    yield tarPadding(sizeBytes)
  }
  yield packFile(blobPath(id), config)
  yield finishArchive([{ Config: blobPath(id), RepoTags: null, Layers: paths }])
}
