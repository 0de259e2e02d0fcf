/** The state that the reconciler of loaded images, container starts and the agent's endpoint share. */

import type { Logger } from 'pino'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { isGeneratedBuild } from '../../crds/image/reference.ts'
import { keyedLimiter, type Limiter, limiter } from '../../lib/async/limiter.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { matchesDigest, readSourceDigests, toDigestSelector } from '../../lib/domain/images/source-digests.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { LogArchive } from '../logs/archive.ts'
import type { RestartGuard } from '../network/docker/restart-guard.ts'
import { type Engine, type ImageInfo, openEngine } from '../pods/engine.ts'
import { copyImage } from './copy.ts'
import { createImageIntegrity, type ImageIntegrity } from './integrity/index.ts'
import type { Inventory } from './inventory.ts'
import { addPending, assignRecord, clearPending, type LocalStore } from './local-store.ts'
import { openPullRecords, type PullRecords } from './pull-records.ts'
import { listRecords } from './recovery.ts'
import { createReservations, type Reservations } from './reservations.ts'

export interface ContextOptions {
  readonly client: ApiClient
  readonly machineName: string
  /** Default: /run/docker.sock. */
  readonly dockerSocket?: string | undefined
  readonly dataDir: string
  readonly restartGuard: RestartGuard
  readonly events?: Pick<EventRecorder, 'record'>
  readonly logArchive?: Pick<LogArchive, 'keep'>
  readonly log: Logger
}

export interface CopiedImage {
  readonly source: string
  readonly image: ImageInfo
}

export interface ImageContext extends Pick<ContextOptions, 'client' | 'machineName' | 'dataDir' | 'log'> {
  /** Docker's IDs of the images that needed no login. Any namespace may build on their layers. */
  readonly anonymousPulls: PullRecords
  /** The `toPrivatePull` of each pull with a login. */
  readonly privatePulls: PullRecords
  readonly reservations: Reservations
  readonly integrity: ImageIntegrity
  readonly inventory: Inventory
  /** Does not contact Docker. */
  openStore(): Promise<LocalStore>
  /** Serializes changes to Docker's tags and the inventory. */
  readonly serialize: Limiter
  /** All LoadedImages, from the server. */
  listRecords(signal: AbortSignal): Promise<readonly LoadedImage[]>
  /** The LoadedImages with this normalized name, one per architecture. Rejects if the server does not respond soon. */
  lookUp(reference: string): Promise<readonly LoadedImage[]>
  /** Like `lookUp`, for a name with a digest. */
  lookUpDigest(name: string): Promise<readonly LoadedImage[]>
  /**
   * Copies the image and assigns its name. Concurrent calls for one image share a transfer. Rejects if the name has
   * meanwhile been removed, or given to another build.
   */
  copy(image: Readonly<LoadedImage>): Promise<CopiedImage>
  /** If so, Docker may already have the image, but it is neither flushed nor verified. */
  isCopying(id: string): boolean
}

/** Each container start waits this long for an unresponsive server, and longer if its image is known to be loaded. */
const LOOKUP_TIMEOUT_MS = { loaded: 5_000, other: 2_000 }
const CONCURRENT_COPIES = 3

/** Calls `onChange` when an image becomes damaged or intact. */
export function createImageContext(
  options: ContextOptions,
  inventory: Inventory,
  onChange: () => void,
  signal: AbortSignal,
): ImageContext {
  const { client, machineName, dockerSocket, dataDir, restartGuard, log } = options
  let opening: Promise<Engine> | undefined
  const openSharedEngine = (): Promise<Engine> => {
    opening ??= openEngine(dockerSocket)
    return opening
  }
  const integrity = createImageIntegrity({ ...options, inventory, openEngine: openSharedEngine, onChange }, signal)
  const openStore = async (): Promise<LocalStore> => ({ engine: await openSharedEngine(), inventory, integrity, log })
  const serialize = limiter(1)
  const limitCopies = limiter(CONCURRENT_COPIES)
  // Builds of one name share layers, so the repair of one would remove the other.
  const serializeByName = keyedLimiter(1)
  const transfers = new Map<string, Promise<string>>()
  /** Resolves with the name of the source. */
  const transfer = async (image: Readonly<LoadedImage>): Promise<string> => {
    const store = await openStore()
    const previousId = inventory.findByReference(image.spec.reference)?.localId
    const damagedId = previousId && integrity.knownDamage(previousId) ? previousId : undefined
    let source = ''
    const localId = await integrity.acquire(async (isRepair) => {
      const copied = await copyImage(image, { client, machineName, store, isRepair, log }, signal)
      source = copied.source
      return copied
    }, damagedId)
    await serialize(() => addPending(store, image.spec.id, localId))
    log.info({ image: image.spec.reference, source }, 'copied a loaded image')
    return source
  }
  const recovery = { ...options, inventory, serialize }
  const lookUp: ImageContext['lookUp'] = (reference) => {
    const isLoaded = isGeneratedBuild(reference) || inventory.findByReference(reference) !== undefined
    const timeoutMs = scaledTimeout(LOOKUP_TIMEOUT_MS[isLoaded ? 'loaded' : 'other'])
    return withDeadline(signal, timeoutMs, (deadline) => listRecords(recovery, reference, deadline))
  }
  return {
    client,
    machineName,
    dataDir,
    log,
    anonymousPulls: openPullRecords(dataDir, 'anonymous', log),
    privatePulls: openPullRecords(dataDir, 'private', log),
    reservations: createReservations(client, machineName),
    inventory,
    integrity,
    openStore,
    serialize,
    listRecords: (stop) => listRecords(recovery, undefined, stop),
    lookUp,
    lookUpDigest: (name) => lookUpDigest(client, name, signal),
    isCopying: (id) => transfers.has(id),
    copy: async (wanted) => {
      const { id, reference } = wanted.spec
      const guardedTransfer = (): Promise<string> => restartGuard.use(() => transfer(wanted))
      const start = (): Promise<string> => serializeByName(reference, () => limitCopies(guardedTransfer))
      const running = transfers.get(id) ?? start().finally(() => transfers.delete(id))
      transfers.set(id, running)
      const source = await running
      const builds = await lookUp(reference).catch(() => [wanted])
      if (!builds.some(({ spec }) => spec.id === id)) {
        await serialize(() => clearPending(inventory, id))
        throw new Error('it was replaced or removed during the copy')
      }
      const image = await serialize(async () => assignRecord(await openStore(), wanted))
      if (image === undefined) throw new Error(`Docker does not have the image that ${source} sent`)
      return { source, image }
    },
  }
}

async function lookUpDigest(client: ApiClient, name: string, signal: AbortSignal): Promise<LoadedImage[]> {
  const labelSelector = toDigestSelector(name)
  const list = (deadline: AbortSignal) => client.list(LoadedImage, { labelSelector, signal: deadline })
  const { items } = await withDeadline(signal, scaledTimeout(LOOKUP_TIMEOUT_MS.other), list)
  const hasDigest = (image: LoadedImage): boolean =>
    matchesDigest({ references: [image.spec.reference], digests: readSourceDigests(image) }, name)
  return items.filter(hasDigest)
}
