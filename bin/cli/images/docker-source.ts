/** Reads images from the user's Docker: by a push if that works, and otherwise with `docker save`. */
import type { Session } from '../client/session.ts'
import { openArchiveSource } from './archive-source.ts'
import { createSpool } from './content.ts'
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
  async function save(): Promise<ImageSource> {
    signal.throwIfAborted()
    const unnamed = images.filter(({ reference, local }) => !local.RepoTags?.includes(reference))
    const tags = new Map(unnamed.map(({ reference, local }) => [reference, local.Id]))
    const names = images.map(({ reference }) => reference)
    try {
      await addTags(tags, signal)
      return await openArchiveSource(await spool.add(saveImages(names, platform, signal)), spool, signal)
    } finally {
      await removeTags([...tags.keys()])
    }
  }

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
