/** Finds the layers that this machine need not receive again. */
import { createHash } from 'node:crypto'
import type { ImageInfo as ImageSummary } from 'dockerode'
import { IMAGE_OWNER_LABEL } from '../../crds/image/loaded-image.ts'
import { decompressIfGzipped } from '../../lib/domain/images/compression.ts'
import type { LayerReport, MachineLayerOffer } from '../../lib/domain/images/layer-offer.ts'
import type { ImageContent, LayerContent } from './integrity/layer.ts'
import { listImages } from './integrity/names.ts'
import type { LocalStore } from './local-store.ts'
import type { PullRecords } from './pull-records.ts'

export interface LocalImage extends ImageContent {
  readonly localId: string
  readonly isLoaded: boolean
}

/** The images on which a namespace may build, by Docker's IDs. */
interface PermittedImages {
  readonly loadedIds: readonly string[]
  readonly pulledIds: readonly string[]
}

/** Keeps the report within the output that a client captures. */
const MAX_REPORTED_LAYERS = 800

/** The images that are not known to be damaged, loaded ones first. By default, all are permitted. */
export async function listLocalImages(store: LocalStore, permitted?: PermittedImages): Promise<LocalImage[]> {
  const { engine, inventory, integrity } = store
  if (permitted?.loadedIds.length === 0 && permitted.pulledIds.length === 0) return []
  const summaries = (await listImages(engine)).filter((image) => !permitted || isPermitted(image, permitted))
  const presentIds = new Set(summaries.map(({ Id }) => Id))
  const loadedIds = inventory.list().map(({ localId }) => localId)
  const images: LocalImage[] = []
  for (const localId of new Set([...loadedIds, ...presentIds])) {
    if (!presentIds.has(localId) || !integrity.isExportable(localId)) continue
    const content = await integrity.readImage(localId)
    if (content) images.push({ ...content, localId, isLoaded: loadedIds.includes(localId) })
  }
  return images
}

/** A pull succeeds without a download if the registry names the ID of a local image, which may be a namespace's. */
function isPermitted({ Id, Labels }: ImageSummary, { loadedIds, pulledIds }: PermittedImages): boolean {
  return loadedIds.includes(Id) || (pulledIds.includes(Id) && Labels?.[IMAGE_OWNER_LABEL] === undefined)
}

export function hasLayer({ layers }: ImageContent, chainId: string | undefined): boolean {
  return layers.some((layer) => layer.chainId === chainId)
}

export async function reportLayers(
  store: LocalStore,
  anonymousPulls: PullRecords,
  offer: MachineLayerOffer,
): Promise<LayerReport> {
  const { inventory, integrity } = store
  const { permittedIds } = offer
  const loadedIds = permittedIds?.flatMap((id) => inventory.findById(id)?.localId ?? [])
  const permitted = loadedIds && { loadedIds, pulledIds: anonymousPulls.list() }
  const images = await listLocalImages(store, permitted)
  const owners = new Map(
    images.toReversed().flatMap(({ layers, localId }) => layers.map(({ chainId }) => [chainId, localId])),
  )
  const present = [...new Set(offer.chainIds)].filter((chainId) => owners.has(chainId)).slice(0, MAX_REPORTED_LAYERS)
  if (!offer.withSizes) return { present }
  const sizes: Record<string, number> = {}
  for (const chainId of present) {
    const sizeBytes = await integrity.measure(owners.get(chainId) ?? '', chainId)
    if (sizeBytes !== undefined) sizes[chainId] = sizeBytes
  }
  return { present, sizes }
}

/** Verifies and returns the layers up to `chainId`, for the image `id`. Rejects if they are absent or damaged. */
export async function verifyBase(
  { integrity }: LocalStore,
  images: readonly LocalImage[],
  { id, chainId }: { readonly id: string; readonly chainId: string },
  signal: AbortSignal,
): Promise<readonly LayerContent[]> {
  const candidates = images.filter((image) => hasLayer(image, chainId))
  const source = candidates.find((image) => image.id === id) ?? candidates[0]
  if (source === undefined) throw new Error('no intact image on the machine has it')
  // Loading an image again is how a user repairs it.
  const damage = await integrity.verify(source.localId, { isThorough: source.id === id })
  // The description could name a file of another namespace.
  if (damage) throw new Error("the machine's copy is damaged")
  const layers = source.layers.slice(0, source.layers.findIndex((layer) => layer.chainId === chainId) + 1)
  // containerd does not read the blob of a layer that is already unpacked, so a registry could have named any other.
  if (!source.isLoaded) for (const layer of layers) if (layer.blob) await requireDiffId(layer, signal)
  return layers
}

async function requireDiffId(layer: LayerContent, signal: AbortSignal): Promise<void> {
  const hash = createHash('sha256')
  const { content } = await layer.open(signal)
  for await (const chunk of decompressIfGzipped(content)) hash.update(chunk)
  if (`sha256:${hash.digest('hex')}` !== layer.diffId) throw new Error('a pulled layer cannot be verified')
}
