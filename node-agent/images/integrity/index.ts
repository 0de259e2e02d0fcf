/** Puts new images on disk, and replaces damaged ones. docs/design/loaded-images.md gives the reasons. */
import type { Logger } from 'pino'
import { shortImageId } from '../../../crds/image/reference.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { EventRecorder } from '../../../lib/controller/events.ts'
import type { LogArchive } from '../../logs/archive.ts'
import type { Engine } from '../../pods/engine.ts'
import { listPulledImages } from '../../pods/image-cleaner.ts'
import { isAlias } from '../digest-aliases.ts'
import type { Inventory } from '../inventory.ts'
import { createImageChecker, type ImageChecker } from './checker.ts'
import type { Damage, ImageContent, Layer } from './layer.ts'
import { describeImage, listImages, listTags, restoreTags } from './names.ts'
import { findLayerUsers, findObstacle, removeLayerUsers } from './removal.ts'
import { type ImageStorage, openImageStorage } from './storage.ts'

/** All IDs are Docker's. */
export interface ImageIntegrity extends Pick<ImageChecker, 'check' | 'verify' | 'knownDamage' | 'isExportable'> {
  /** Undefined if the store's files cannot be read, as with a storage driver other than overlay2. */
  readImage(localId: string): Promise<ImageContent | undefined>
  /** The size of the image's layers up to this one. Undefined if they are not unpacked. */
  measure(localId: string, chainId: string): Promise<number | undefined>
  /** Moves aside the corrupt records that would make Docker fail or skip a load or pull. */
  prepare(): Promise<void>
  /**
   * Flushes and verifies images that have just arrived. Resolves with false if Docker reused a damaged layer, which is
   * then removed, so that they must be fetched again. Rejects with a RepairError if it cannot be removed.
   */
  commit(arrival: Arrival): Promise<boolean>
  /**
   * Repeats `fetch` until `commit` accepts the image. For a repair, it must fetch all layers.
   * `presentId` is the image that Docker has under its name, which the caller has checked.
   */
  acquire(fetch: (isRepair: boolean) => Promise<Fetched>, presentId?: string): Promise<string>
}

export interface Fetched {
  readonly localId: string
  /** The chain IDs of the layers that the machine already had, and verified for this image. */
  readonly reusedLayers?: readonly string[] | undefined
}

interface Arrival extends Pick<Fetched, 'reusedLayers'> {
  readonly localIds: readonly string[]
  /** The images that had their names before. */
  readonly supersededIds: readonly string[]
  readonly begunMs: number
}

interface IntegrityOptions {
  readonly machineName: string
  readonly dataDir: string
  readonly inventory: Inventory
  readonly events?: Pick<EventRecorder, 'record'> | undefined
  readonly logArchive?: Pick<LogArchive, 'keep'>
  readonly log: Logger
  readonly openEngine: () => Promise<Engine>
  /** Called when an image becomes damaged or intact. */
  readonly onChange: () => void
}

/** A source has the image, but the damaged copy cannot be replaced. The message has the next step. */
export class RepairError extends Error {}

/** The third is for an image that a concurrent repair removed. */
const MAX_FETCHES = 3
/** Docker is slow to describe its storage, which changes only with its configuration. */
const STORAGE_CACHE_MS = 60_000
const COMPARE_DELAY_MS = 60_000

export function createImageIntegrity(options: IntegrityOptions, signal: AbortSignal): ImageIntegrity {
  const { machineName, dataDir, inventory, log, openEngine } = options
  const openStorage = createStorageCache(openEngine, signal)
  const replaceableIds = new Set<string>()
  /** The user may have given a removed image further names. */
  const removedTags = new Map<string, readonly string[]>()
  const onChange = (localId: string, damage: Damage | undefined): Promise<void> => {
    if (damage === undefined) replaceableIds.delete(localId)
    options.onChange()
    return reportChange(options, localId, damage)
  }
  const checker = createImageChecker({ dataDir, log, openStorage, onChange }, signal)
  const serializeRemovals = limiter(1)
  const serializePreparations = limiter(1)

  const prepare = (): Promise<void> => serializePreparations(() => quarantineRecords(options, openStorage))
  const removeLayer = async (damage: Damage): Promise<void> => {
    const [engine, storage] = await Promise.all([openEngine(), openStorage()])
    const users = await findLayerUsers(engine, storage, damage)
    for (const { image } of users.images) if (!isAlias(image)) await checker.markDamaged(image.Id, damage)
    const loadedIds = inventory.list().map(({ localId }) => localId)
    const managedIds = new Set([...replaceableIds, ...loadedIds, ...(await listPulledImages(dataDir))])
    const obstacle = findObstacle(users, { managedIds, replaceableIds })
    if (obstacle) throw new RepairError(`cannot replace the damaged image on ${machineName}: ${obstacle}`)
    for (const { image } of users.images) removedTags.set(image.Id, listTags(image))
    await removeLayerUsers(engine, storage, users, damage, options.logArchive)
  }
  /** Images with a damaged index still run, so its repair must not cost a container or another image. */
  const shouldRepair = async (damage: Damage, arrivedIds: readonly string[]): Promise<boolean> => {
    if (!damage.isIndexOnly) return true
    const { images, containers } = await findLayerUsers(await openEngine(), await openStorage(), damage)
    return containers.length === 0 && images.every(({ image }) => arrivedIds.includes(image.Id) || isAlias(image))
  }
  const commit: ImageIntegrity['commit'] = async ({ localIds, supersededIds, begunMs, reusedLayers = [] }) => {
    await (await openStorage()).flush()
    const settings = { isThorough: true, isFlushed: true, unpackedSinceMs: begunMs, reusedLayers }
    const damages: Damage[] = []
    for (const localId of localIds) {
      const damage = await checker.verify(localId, settings)
      if (reusedLayers.length > 0) compareLater(checker, localId)
      if (damage && (await shouldRepair(damage, localIds))) {
        damages.push(damage)
        for (const id of [localId, ...supersededIds]) replaceableIds.add(id)
      } else {
        await restoreTags(await openEngine(), localId, removedTags.get(localId) ?? [])
        removedTags.delete(localId)
      }
    }
    for (const damage of damages) await serializeRemovals(() => removeLayer(damage))
    return damages.length === 0
  }
  return {
    check: checker.check,
    verify: checker.verify,
    readImage: async (localId) => (await openStorage()).readImage?.(localId).catch(() => undefined),
    measure: async (localId, chainId) =>
      measureUpTo(checker, await (await openStorage()).listLayers(localId), chainId, signal),
    knownDamage: checker.knownDamage,
    isExportable: checker.isExportable,
    prepare,
    commit,
    acquire: async (fetch, presentId) => {
      const isDamaged = presentId !== undefined && checker.knownDamage(presentId) !== undefined
      await prepare()
      const localId = await fetchUntilIntact(fetch, commit, presentId, isDamaged)
      if (localId !== undefined) return localId
      throw new RepairError(
        `Docker on ${machineName} does not release a damaged layer of the image; check the disk, and run "systemctl restart docker" on that machine`,
      )
    },
  }
}

async function fetchUntilIntact(
  fetch: (isRepair: boolean) => Promise<Fetched>,
  commit: ImageIntegrity['commit'],
  presentId: string | undefined,
  isDamaged: boolean,
): Promise<string | undefined> {
  const supersededIds = presentId === undefined ? [] : [presentId]
  for (let count = 0; count < MAX_FETCHES; count++) {
    const begunMs = Date.now()
    const { localId, reusedLayers } = await fetch(isDamaged || count > 0)
    // A pull that found nothing new has written nothing.
    if (!isDamaged && localId === presentId) return localId
    if (await commit({ localIds: [localId], supersededIds, begunMs, reusedLayers })) return localId
  }
  return undefined
}

/** Reading the reused files that appear unchanged takes as long as a full load, so it follows the rollout. */
function compareLater(checker: ImageChecker, localId: string): void {
  setTimeout(() => void checker.check(localId, 'thorough').catch(() => undefined), COMPARE_DELAY_MS).unref()
}

async function measureUpTo(
  checker: ImageChecker,
  layers: readonly Layer[],
  chainId: string,
  signal: AbortSignal,
): Promise<number | undefined> {
  let sizeBytes = 0
  for (const layer of layers) {
    sizeBytes += await checker.measureLayer(layer, signal)
    if (layer.chainId === chainId) return sizeBytes
  }
  return undefined
}

/** A failure is only logged, because the image that is about to arrive may not need these records. */
async function quarantineRecords(
  { log, openEngine }: IntegrityOptions,
  openStorage: () => Promise<ImageStorage>,
): Promise<void> {
  const listImageIds = async (): Promise<string[]> => (await listImages(await openEngine())).map(({ Id }) => Id)
  const storage = await openStorage()
  try {
    const paths = (await storage.quarantineRecords?.(listImageIds)) ?? []
    if (paths.length > 0) log.warn({ paths }, 'moved aside image records that Docker cannot load')
  } catch (err) {
    log.warn({ err }, "cannot check Docker's image records")
  }
}

function createStorageCache(openEngine: () => Promise<Engine>, signal: AbortSignal): () => Promise<ImageStorage> {
  let storage: ImageStorage | undefined
  let expiresAtMs = 0
  return async () => {
    if (storage && performance.now() < expiresAtMs) return storage
    storage = await openImageStorage(await openEngine(), signal)
    expiresAtMs = performance.now() + STORAGE_CACHE_MS
    return storage
  }
}

async function reportChange(options: IntegrityOptions, localId: string, damage: Damage | undefined): Promise<void> {
  const { machineName, inventory, events, log, openEngine } = options
  const summaries = await listImages(await openEngine()).catch(() => [])
  const summary = summaries.find(({ Id }) => Id === localId)
  const loadedName = inventory.list().find((image) => image.localId === localId)?.references[0]
  const image = loadedName ?? (summary ? describeImage(summary) : shortImageId(localId))
  const machine = { apiVersion: Machine.apiVersion, kind: Machine.kind, metadata: { name: machineName } }
  if (damage) {
    log.warn({ image, ...damage }, 'the image is damaged')
    events?.record(machine, { type: 'Warning', reason: 'ImageDamaged', message: describeDamage(image, damage) })
  } else {
    log.info({ image }, 'replaced a damaged image')
    events?.record(machine, {
      type: 'Normal',
      reason: 'ImageRepaired',
      message: `Replaced the damaged image "${image}"`,
    })
  }
}

export function describeDamage(image: string, { description }: Damage): string {
  return `the machine's copy of the image "${image}" is damaged (${description})`
}
