/** Keeps Docker's tags and the inventory in step. The caller serializes the functions that change either. */
import type { Readable } from 'node:stream'
import type { ImageInfo as ImageSummary } from 'dockerode'
import type { Logger } from 'pino'
import { IMAGE_OWNER_LABEL, type LoadedImage, type LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { isGeneratedBuild, splitReference } from '../../crds/image/reference.ts'
import { listArchivedImages } from '../../lib/domain/images/archive.ts'
import { toImageRecord } from '../../lib/domain/images/recovery.ts'
import { matchesDigest, readSourceDigests } from '../../lib/domain/images/source-digests.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { usesContainerdStore } from '../pods/docker-directories.ts'
import { call, type Engine, type ImageInfo, isRefusal } from '../pods/engine.ts'
import { addAliases, listAliasNames } from './digest-aliases.ts'
import type { ImageIntegrity } from './integrity/index.ts'
import { findImageId, listImages, listTags } from './integrity/names.ts'
import type { Inventory, StoredImage } from './inventory.ts'

export interface LocalStore {
  readonly engine: Engine
  readonly inventory: Inventory
  readonly integrity: ImageIntegrity
  readonly log: Logger
}

export const TRANSFER_TIMEOUT_MS = 60 * 60_000
/** A client writes the LoadedImage after it has sent the archive to all machines, which can take hours. */
const PENDING_MS = 6 * 3_600_000
/** The server records the image of a namespace at once. Until then, it does not count toward the namespace's limit. */
const NAMESPACE_PENDING_MS = 15 * 60_000

/** Notes a loaded or copied image, which is then kept until its LoadedImage appears. */
export async function addPending({ inventory }: LocalStore, id: string, localId: string): Promise<void> {
  const { references = [], digests, records } = inventory.findById(id) ?? {}
  const others = inventory.list().filter((image) => image.localId !== localId)
  // The containerd store can have one image under several IDs. The earlier ones lose their names and are collected.
  const superseded = others.map((image) => (image.id === id ? { ...image, references: [], records: [] } : image))
  await inventory.replace([{ id, localId, references, digests, records, pendingSinceMs: Date.now() }, ...superseded])
}

/** Lets an image be collected, because no LoadedImage will name it. */
export function clearPending(inventory: Inventory, id: string): Promise<void> {
  const clear = (image: StoredImage): StoredImage => (image.id === id ? { ...image, pendingSinceMs: undefined } : image)
  return inventory.replace(inventory.list().map(clear))
}

/** Docker's ID for a build, if Docker has it. */
export function toLocalId(inventory: Inventory, id: string): string {
  return inventory.findById(id)?.localId ?? id
}

/** Like `assignName`, and also assigns the build's digests. */
export function assignRecord(store: LocalStore, image: Readonly<LoadedImage>): Promise<ImageInfo | undefined> {
  return assignName(store, image.spec, image)
}

/** Points the name at the recorded build. Returns undefined if that build is absent, or is known to be damaged. */
export async function assignName(
  store: LocalStore,
  { reference, id }: Pick<LoadedImageSpec, 'reference' | 'id'>,
  record?: Readonly<LoadedImage>,
): Promise<ImageInfo | undefined> {
  const { engine, inventory, integrity, log } = store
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
  const isContainerdStore = localId !== id
  // Pods need no alias, and the next sync tries again.
  const warn = (err: unknown): void => log.warn({ err, image: reference }, "cannot assign the image's digest in Docker")
  if (record && isContainerdStore) await addAliases(engine, record).catch(warn)
  const newDigests = record ? readSourceDigests(record) : []
  const isKnown = inventory.findById(id) !== undefined
  const images = isKnown ? inventory.list() : [...inventory.list(), { id, localId, references: [] }]
  const assign = (stored: StoredImage): StoredImage => {
    if (stored.localId !== localId) return withoutReference(stored, reference)
    const references = [...new Set([...stored.references, reference])]
    const digests = [...new Set([...(stored.digests ?? []), ...newDigests])]
    const records = record ? withRecord(stored, record) : stored.records
    return { id, localId, references, records, ...(digests.length > 0 && { digests }) }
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
  const summaries = new Map((await listImages(engine)).map((summary) => [summary.Id, summary]))
  const present = inventory.list().filter(({ localId }) => summaries.has(localId))
  const busyDigests = await removeStaleAliases(engine, [...summaries.values()], present)
  const isKept = async (image: StoredImage): Promise<boolean> => {
    const summary = summaries.get(image.localId)
    // An image that was removed as damaged is still to be replaced.
    if (summary === undefined) return image.references.length > 0 && integrity.knownDamage(image.localId) !== undefined
    const pendingMs = summary.Labels?.[IMAGE_OWNER_LABEL] ? NAMESPACE_PENDING_MS : PENDING_MS
    if (image.references.length > 0 || isPending(image, pendingMs)) return true
    if (image.digests?.some((digest) => busyDigests.has(digest))) return true
    return !(await tryDiscard(engine, summary))
  }
  const kept: StoredImage[] = []
  for (const image of inventory.list()) if (await isKept(image)) kept.push(image)
  await inventory.replace(kept)
}

/** Removes the aliases that stand for none of the `images`. Returns the digests of those that a container uses. */
async function removeStaleAliases(
  engine: Engine,
  summaries: readonly ImageSummary[],
  images: readonly StoredImage[],
): Promise<Set<string>> {
  const busyDigests = new Set<string>()
  for (const summary of summaries)
    for (const name of listAliasNames(summary)) {
      const isCurrent = images.some((image) => matchesDigest(image, `${name}@${summary.Id}`))
      if (!isCurrent && !(await tryRemove(engine, name))) busyDigests.add(summary.Id)
    }
  return busyDigests
}

/** Docker keeps the first images of an archive if a later one fails to load, and no LoadedImage would account for them. */
export async function removeUntracked({ engine, inventory }: LocalStore, namespace: string): Promise<void> {
  const trackedIds = new Set(inventory.list().map(({ localId }) => localId))
  for (const image of await listImages(engine))
    if (image.Labels?.[IMAGE_OWNER_LABEL] === namespace && !trackedIds.has(image.Id)) await tryDiscard(engine, image)
}

/** Returns false if a container still uses the image. A tag that a user has added keeps it, as the user's own. */
async function tryDiscard(engine: Engine, image: ImageSummary): Promise<boolean> {
  const tags = listTags(image)
  if (tags.length === 0) return tryRemove(engine, image.Id)
  // Removing the last tag also deletes the image.
  for (const tag of tags.filter(isGeneratedBuild)) if (!(await tryRemove(engine, tag))) return false
  return true
}

/** The ID that a LoadedImage has for an image in Docker. The API of the containerd store reveals it only in an archive. */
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

async function tryRemove({ docker }: Engine, nameOrId: string): Promise<boolean> {
  try {
    await call(() => docker.getImage(nameOrId).remove())
    return true
  } catch (error) {
    if (isRefusal(error)) return false
    throw error
  }
}

function isPending({ pendingSinceMs }: StoredImage, limitMs = PENDING_MS): boolean {
  return pendingSinceMs !== undefined && Math.abs(Date.now() - pendingSinceMs) < limitMs
}

function withoutReference(image: StoredImage, reference: string): StoredImage {
  const references = image.references.filter((other) => other !== reference)
  return { ...image, references, records: image.records?.filter(({ spec }) => spec.reference !== reference) }
}

/** Sorted, so that a sync without changes writes nothing. */
function withRecord({ records = [] }: StoredImage, record: Readonly<LoadedImage>): StoredImage['records'] {
  const others = records.filter(({ spec }) => spec.reference !== record.spec.reference)
  return [...others, toImageRecord(record)].toSorted((a, b) => (a.spec.reference < b.spec.reference ? -1 : 1))
}
