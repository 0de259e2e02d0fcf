/** Finds images by name, including those that Docker cannot inspect because a layer is damaged. */
import type { ImageInfo as ImageSummary } from 'dockerode'
import { isTaggedReference, normalizeReference, shortImageId, splitReference } from '../../../crds/image/reference.ts'
import { classifyOrigin, type ImageRecord } from '../../../lib/domain/images/origin.ts'
import { call, type Engine } from '../../pods/engine.ts'

/** Docker's ID for a name or an ID, or undefined if it has no such image. */
export async function findImageId(engine: Engine, name: string): Promise<string | undefined> {
  try {
    return (await engine.image(name))?.id
  } catch (error) {
    const { statusCode } = ((error as Error).cause ?? {}) as { statusCode?: number }
    const match = statusCode === 500 && (await listImages(engine)).find((image) => hasName(image, name))
    if (!match) throw error
    return match.Id
  }
}

export function listImages({ docker }: Engine): Promise<ImageSummary[]> {
  return call(() => docker.listImages({ all: true }))
}

export function listTags({ RepoTags }: ImageSummary): string[] {
  return (RepoTags ?? []).filter((tag) => !tag.startsWith('<none>'))
}

export function listDigests({ RepoDigests }: ImageSummary): string[] {
  return (RepoDigests ?? []).filter((digest) => !digest.startsWith('<none>'))
}

/** False if Docker shows that the image was built or imported on the machine. */
export async function isFromRegistry(engine: Engine, localId: string): Promise<boolean> {
  const image = (await listImages(engine)).find(({ Id }) => Id === localId)
  if (image === undefined) return true
  // Docker cannot inspect some damaged images.
  const inspect = (): Promise<ImageRecord> => engine.docker.getImage(localId).inspect()
  const details = await call(inspect).catch(() => undefined)
  return classifyOrigin({ Id: localId, RepoDigests: listDigests(image), Identity: details?.Identity }) !== 'local'
}

export function describeImage(image: ImageSummary): string {
  return listTags(image)[0] ?? shortImageId(image.Id)
}

export function hasName(image: ImageSummary, name: string): boolean {
  const [tagged = '', digest] = name.split('@')
  const reference = normalizeReference(tagged)
  if (digest) return listDigests(image).includes(`${splitReference(reference).repository}@${digest}`)
  return image.Id === name || listTags(image).includes(reference)
}

/** Gives the image those of the tags that no image has. */
export async function restoreTags(engine: Engine, localId: string, tags: readonly string[]): Promise<void> {
  for (const name of tags.filter(isTaggedReference)) {
    if (await findImageId(engine, name)) continue
    const { repository, tag } = splitReference(name)
    await call(() => engine.docker.getImage(localId).tag({ repo: repository, tag }))
  }
}
