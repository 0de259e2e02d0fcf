/** Keeps Docker's tags and the inventory in step. The caller serializes the functions that change either. */
import type { Readable } from 'node:stream'
import type { LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { splitReference } from '../../crds/image/reference.ts'
import { listArchivedImages } from '../../lib/images/archive.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { usesContainerdStore } from '../pods/docker-directories.ts'
import { call, type Engine, type ImageInfo, isRefusal } from '../pods/engine.ts'
import type { ImageIntegrity } from './integrity/index.ts'
import { findImageId } from './integrity/names.ts'
import type { Inventory, StoredImage } from './inventory.ts'

export interface LocalStore {
  readonly engine: Engine
  readonly inventory: Inventory
  readonly integrity: ImageIntegrity
}

export const TRANSFER_TIMEOUT_MS = 60 * 60_000
/** A client writes the LoadedImage after it has sent the archive to all machines, which can take hours. */
const PENDING_MS = 6 * 3_600_000

/** Notes a loaded or copied image, which is then kept until its LoadedImage appears. */
export async function addPending({ inventory }: LocalStore, id: string, localId: string): Promise<void> {
  const references = inventory.findById(id)?.references ?? []
  const others = inventory.list().filter((image) => image.localId !== localId)
  // The containerd store can have one image under several IDs. The earlier ones lose their names and are collected.
  const superseded = others.map((image) => (image.id === id ? { ...image, references: [] } : image))
  await inventory.replace([{ id, localId, references, pendingSinceMs: Date.now() }, ...superseded])
}

/** Docker's ID for a build, if Docker has it. */
export function toLocalId(inventory: Inventory, id: string): string {
  return inventory.findById(id)?.localId ?? id
}

/** Points the name at the recorded build. Returns undefined if that build is absent, or is known to be damaged. */
export async function assignName(
  store: LocalStore,
  { reference, id }: Pick<LoadedImageSpec, 'reference' | 'id'>,
): Promise<ImageInfo | undefined> {
  const { engine, inventory, integrity } = store
  const localId = toLocalId(inventory, id)
  if (integrity.knownDamage(localId)) return undefined
  // The name may belong to a damaged build, which Docker cannot inspect.
  let image = await engine.image(reference).catch(() => undefined)
  if (image?.id !== localId) {
    image = await engine.image(localId)
    if (image === undefined) return undefined
    const { repository, tag } = splitReference(reference)
    await call(() => engine.docker.getImage(localId).tag({ repo: repository, tag }))
  }
  const isKnown = inventory.findById(id) !== undefined
  const images = isKnown ? inventory.list() : [...inventory.list(), { id, localId, references: [] }]
  const assign = (stored: StoredImage): StoredImage => {
    if (stored.localId !== localId) return withoutReference(stored, reference)
    return { id, localId, references: [...new Set([...stored.references, reference])] }
  }
  await inventory.replace(images.map(assign))
  return image
}

/** Removes the tag, so that the name refers to a registry again. A container that uses the image keeps running. */
export async function releaseName({ engine, inventory }: LocalStore, reference: string): Promise<void> {
  const stored = inventory.findByReference(reference)
  if (stored === undefined) return
  // Removing the last tag also deletes the image, which may just have been loaded again.
  if (!isPending(stored) && (await findImageId(engine, reference)) === stored.localId)
    await call(() => engine.docker.getImage(reference).remove({ force: true }))
  await inventory.replace(inventory.list().map((image) => withoutReference(image, reference)))
}

/** Removes the images that have lost their names, unless a container uses them. Forgets those that Docker lacks. */
export async function removeReplacedBuilds({ engine, inventory, integrity }: LocalStore): Promise<void> {
  const summaries = await call(() => engine.docker.listImages({ all: true }))
  const tagsById = new Map(summaries.map(({ Id, RepoTags }) => [Id, RepoTags ?? []]))
  const isKept = async (image: StoredImage): Promise<boolean> => {
    const tags = tagsById.get(image.localId)
    // An image that was removed as damaged is still to be replaced.
    if (tags === undefined) return image.references.length > 0 && integrity.knownDamage(image.localId) !== undefined
    if (image.references.length > 0 || isPending(image)) return true
    // Any remaining tag is the user's own, and so is the image from now on.
    if (tags.some((tag) => tag !== '<none>:<none>')) return false
    return !(await tryRemove(engine, image.localId))
  }
  const kept: StoredImage[] = []
  for (const image of inventory.list()) if (await isKept(image)) kept.push(image)
  await inventory.replace(kept)
}

/** The ID that a LoadedImage has for an image in Docker. The containerd store reveals it only in an archive. */
export async function readImageId(engine: Engine, localId: string, signal: AbortSignal): Promise<string> {
  if (!usesContainerdStore(await call(() => engine.docker.info()))) return localId
  return withDeadline(signal, TRANSFER_TIMEOUT_MS, async () => {
    const archive = await saveImage(engine, localId)
    const images = await listArchivedImages(archive).finally(() => archive.destroy())
    return images?.[0]?.id ?? localId
  })
}

/** The archive has no names, because the image is saved by its ID. */
export async function saveImage({ docker }: Engine, localId: string): Promise<Readable> {
  return (await call(() => docker.getImage(localId).get(), TRANSFER_TIMEOUT_MS)) as Readable
}

async function tryRemove({ docker }: Engine, localId: string): Promise<boolean> {
  try {
    await call(() => docker.getImage(localId).remove())
    return true
  } catch (error) {
    if (isRefusal(error)) return false
    throw error
  }
}

function isPending({ pendingSinceMs }: StoredImage): boolean {
  return pendingSinceMs !== undefined && Math.abs(Date.now() - pendingSinceMs) < PENDING_MS
}

function withoutReference(image: StoredImage, reference: string): StoredImage {
  return { ...image, references: image.references.filter((other) => other !== reference) }
}
