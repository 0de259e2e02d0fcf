/**
 * The loaded images of this machine: receives and exports archives, provides images to containers, follows new builds
 * and removes old ones. A machine without loaded images neither watches LoadedImages nor contacts Docker for them.
 */

import { EventEmitter, setMaxListeners } from 'node:events'
import type { Readable } from 'node:stream'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { normalizeReference } from '../../crds/image/reference.ts'
import { WANTED_IMAGES } from '../../crds/keys/images.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { childController } from '../../lib/async/abort.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { AGAIN, createLoop, type Loop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import type { PullResult } from '../../lib/domain/agent-api/image-pulls.ts'
import type { LayerReport, MachineLayerOffer } from '../../lib/domain/images/layer-offer.ts'
import { matchesDigest } from '../../lib/domain/images/source-digests.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { ImageResolver } from '../pods/images.ts'
import { type ContextOptions, createImageContext, type ImageContext } from './context.ts'
import { RepairError } from './integrity/index.ts'
import type { ImageContent } from './integrity/layer.ts'
import { openInventory, type StoredImage } from './inventory.ts'
import { reportLayers } from './local-layers.ts'
import { removeReplacedBuilds, saveImage } from './local-store.ts'
import { type PullOptions, pullAhead } from './pull-ahead.ts'
import { type LoadOptions, receiveArchive, receiveCopy } from './receive.ts'
import { syncImages } from './reconciler.ts'
import { resolveLoadedImage } from './resolve.ts'
import { openPulledImage, type PulledImage, toPrivatePull } from './send-pulled.ts'

export interface LoadedImages extends Runnable, ImageResolver {
  /** The IDs of the images that this machine can send to others. */
  heldIds(): string[]
  /** Takes Docker's ID. */
  isHeld(localId: string): boolean
  /** Whether the image was pulled for a pod that may not exist yet. Takes Docker's ID. */
  isReserved(localId: string): boolean
  /** For the Machine's `status.preparedTemplates`. */
  preparedTemplates(): string[]
  /** See `pullAhead`. */
  pull(options: PullOptions, signal: AbortSignal): Promise<PullResult>
  /** Calls `onChange` when an image or a name arrives or goes, until the returned function is called. */
  subscribe(onChange: () => void): () => void
  onMachineChange(machine: Readonly<Machine>): void
  /** See `receiveArchive`. */
  receive(archive: Readable, load: LoadOptions, signal: AbortSignal): Promise<readonly string[]>
  /** See `receiveCopy`. */
  copy(recordName: string, signal: AbortSignal): Promise<string>
  reportLayers(offer: MachineLayerOffer): Promise<LayerReport>
  /** For a partial export. Rejects unless the image was loaded or copied to this machine. */
  read(id: string): Promise<ImageContent>
  /** Rejects unless the image was loaded or copied to this machine, and is intact. */
  export(id: string): Promise<Readable>
  /** See `openPulledImage`. */
  openPulled(namespace: string, name: string): Promise<PulledImage>
  /** Frees the disk space of all builds that no workload or rollback needs. */
  reclaim(): Promise<void>
}

interface ReconcileState {
  readonly loop: Loop
  wanted: readonly string[]
}

/** Finds the images that `docker rmi` removed, and the old builds whose last container is gone. */
const RESYNC_MS = 300_000
const RETRY = { firstMs: 1_000, maxMs: 60_000 }
const COPY_RETRY_MS = 30_000
/** Each attempt transfers the whole image. */
const REPAIR_RETRY_MS = 300_000
const COALESCE_MS = 20

/** A sync may verify all images, or wait for a load. */
const STUCK_MS = 3_600_000

export function openLoadedImages(options: ContextOptions): LoadedImages {
  const changes = new EventEmitter()
  const stopping = new AbortController()
  // Every container start, and every copy that waits for its retry, listens to the signal.
  setMaxListeners(0, stopping.signal)
  const state: ReconcileState = { loop: createLoop(), wanted: [] }
  const onChange = (): void => {
    state.loop.wake()
    changes.emit('change')
  }
  const inventory = openInventory(options.dataDir, onChange)
  const context = createImageContext(options, inventory, onChange, stopping.signal)
  const { integrity } = context
  const listHeld = () =>
    inventory.list().filter(({ references, localId }) => references.length > 0 && integrity.isExportable(localId))
  const images: LoadedImages = {
    name: 'loaded images',
    integrity,
    start: async (signal) => {
      signal.addEventListener('abort', () => stopping.abort(signal.reason), { once: true })
      if (!signal.aborted) await reconcile(context, state, stopping.signal)
    },
    heldIds: () => [...new Set(listHeld().map(({ id }) => id))].toSorted(),
    isHeld: (localId) => inventory.list().some((image) => image.localId === localId),
    isReserved: context.reservations.has,
    preparedTemplates: context.reservations.listTemplates,
    pull: (pull, signal) => pullAhead(context, images, pull, signal),
    subscribe: (onChange) => {
      changes.on('change', onChange)
      return () => void changes.off('change', onChange)
    },
    trackName: (name) => {
      const reference = normalizeReference(name)
      const findId = (): string | undefined =>
        listHeld().find((image) => image.references.includes(reference) || matchesDigest(image, name))?.id
      const idBefore = findId()
      return () => findId() !== idBefore
    },
    onMachineChange: ({ metadata }) => {
      const annotation = metadata.annotations?.[WANTED_IMAGES] ?? ''
      if (annotation === state.wanted.join()) return
      state.wanted = annotation === '' ? [] : annotation.split(',')
      state.loop.wake()
    },
    resolve: (name, recordEvent, mode) => resolveLoadedImage(context, name, recordEvent, mode),
    receive: (archive, load, signal) => receiveArchive(context, archive, load, signal),
    copy: (recordName, signal) => receiveCopy(context, recordName, signal),
    reportLayers: async (offer) => reportLayers(await context.openStore(), context.anonymousPulls, offer),
    recordAnonymousPull: context.anonymousPulls.add,
    recordPrivatePull: (namespace, localId) => context.privatePulls.add(toPrivatePull(namespace, localId)),
    openPulled: (namespace, name) => openPulledImage(context, namespace, name),
    read: async (id) => {
      const content = await integrity.readImage(requireHeld(listHeld(), id).localId)
      if (content === undefined) throw new Error('it can send only the whole image')
      return content
    },
    export: async (id) => {
      const held = requireHeld(listHeld(), id)
      await integrity.check(held.localId, 'now')
      if (!integrity.isExportable(held.localId)) throw new Error('its copy is damaged')
      return saveImage((await context.openStore()).engine, held.localId).catch((error: unknown) => {
        // Docker compares checksums while it saves, and so may have found damage that leaves the sizes unchanged.
        integrity.check(held.localId, 'thorough').catch(() => undefined)
        state.loop.wake()
        throw error
      })
    },
    reclaim: async () => {
      if (inventory.list().length === 0) return
      // Replaced builds first, because that needs no server.
      await context.serialize(async () => removeReplacedBuilds(await context.openStore()))
      await syncImages(context, { wanted: [], isDiskFull: true }, stopping.signal)
    },
  }
  return images
}

function requireHeld(images: readonly StoredImage[], id: string): StoredImage {
  const held = images.find((image) => image.id === id)
  if (held === undefined) throw new Error('it does not have the image')
  return held
}

async function reconcile(context: ImageContext, state: ReconcileState, signal: AbortSignal): Promise<void> {
  const { client, inventory, log } = context
  const { loop } = state
  const startCopy = createBackgroundCopier(context, loop, signal)
  let watch: AbortController | undefined
  const sync = async (): Promise<Result> => {
    if (inventory.list().length === 0 && state.wanted.length === 0) {
      watch?.abort()
      watch = undefined
      return DONE
    }
    const missing = await syncImages(context, { wanted: state.wanted, isDiskFull: false }, signal)
    if (missing === undefined) return AGAIN
    missing.forEach(startCopy)
    if (watch === undefined) {
      watch = childController(signal)
      const informer = createInformer({ client, kind: LoadedImage, log, onChange: loop.wake })
      void informer.start(watch.signal)
      void informer.ready.then(loop.wake)
    }
    return { requeueAfterMs: RESYNC_MS }
  }
  // A 404 comes from a server that predates LoadedImages.
  const onError = (err: unknown): void =>
    log[isApiError(err, 404) ? 'debug' : 'warn']({ err }, 'loaded images not synced')
  const retry = { delayMs: RETRY, onError }
  await loop.run({ sync, retry, stuckAfterMs: STUCK_MS, coalesceMs: COALESCE_MS }, signal)
}

/** A copy does not block the loop. After a failure, the loop is woken to decide whether it is still needed. */
function createBackgroundCopier(context: ImageContext, loop: Loop, signal: AbortSignal): (image: LoadedImage) => void {
  const running = new Set<string>()
  const copy = async (image: LoadedImage): Promise<void> => {
    const { id, reference } = image.spec
    running.add(id)
    await context.copy(image).catch(async (err: unknown) => {
      if (!signal.aborted) context.log.warn({ err, image: reference }, 'failed to copy a loaded image')
      await sleep(systemClock, err instanceof RepairError ? REPAIR_RETRY_MS : COPY_RETRY_MS, signal)
    })
    running.delete(id)
    loop.wake()
  }
  return (image) => {
    if (!running.has(image.spec.id)) void copy(image)
  }
}
