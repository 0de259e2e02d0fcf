/** Reads images from the user's Docker: by a push if that works, and otherwise with `docker save`. */
import { randomUUID } from 'node:crypto'
import { BUILD_REGISTRY } from '../../../crds/image/reference.ts'
import type { Session } from '../client/session.ts'
import { openArchiveSource } from './archive-source.ts'
import { createSpool, type Spool } from './content.ts'
import { addTags, type DockerImage, removeTags, saveImages } from './docker.ts'
import { openPushReader } from './pushed-source.ts'
import type { ImageSource } from './source.ts'

/** The source is valid while `work` runs. */
export async function withDockerSource<T>(
  { io, signal }: Session,
  images: readonly DockerImage[],
  platform: string | undefined,
  work: (source: ImageSource) => Promise<T>,
): Promise<T> {
  await using spool = createSpool(io.env, signal)
  const save = (): Promise<ImageSource> => openSavedSource(images, platform, spool, signal)
  await using reader = await openPushReader(images, platform, spool, signal).catch(() => undefined)
  const pushed = await reader?.read().catch(() => undefined)
  if (pushed === undefined) return await work(await save())
  let saved: Promise<ImageSource> | undefined
  const readLayers: ImageSource['readLayers'] = (diffIds) =>
    pushed.readLayers(diffIds).catch(async () => {
      saved ??= save()
      return (await saved).readLayers(diffIds)
    })
  return await work({ builds: pushed.builds, readLayers })
}

/** Saves the images under unique names, because a concurrent command could move or remove any other name. */
async function openSavedSource(
  images: readonly DockerImage[],
  platform: string | undefined,
  spool: Spool,
  signal: AbortSignal,
): Promise<ImageSource> {
  signal.throwIfAborted()
  const repository = `${BUILD_REGISTRY}/${randomUUID()}`
  const imagesByTag = new Map(images.map((image, index) => [`${repository}:${index}`, image]))
  const tags = [...imagesByTag.keys()]
  try {
    await addTags(new Map([...imagesByTag].map(([tag, { local }]) => [tag, local.Id])), signal)
    const source = await openArchiveSource(await spool.add(saveImages(tags, platform, signal)), spool, signal)
    const builds = source.builds.map((build) => ({
      ...build,
      references: build.references.flatMap((tag) => imagesByTag.get(tag)?.reference ?? []),
    }))
    return { builds, readLayers: source.readLayers }
  } finally {
    await removeTags(tags)
  }
}
