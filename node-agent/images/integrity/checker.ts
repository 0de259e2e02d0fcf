/** Tracks which images are damaged, and decides when an image is verified again. All IDs are Docker's. */
import type { Logger } from 'pino'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { EngineUnavailableError } from '../../pods/engine.ts'
import type { Damage } from './layer.ts'
import type { ImageStorage } from './storage.ts'
import { openLayerVerifier, type VerifyOptions } from './verifier.ts'

/**
 * Each mode waits for the first verification of an image since the agent started. After that, `once` does nothing,
 * `background` repeats it now and then without waiting, and `now` and `thorough` (see `VerifyOptions`) wait for another.
 */
export type CheckMode = 'once' | 'background' | 'now' | 'thorough'

export interface ImageChecker {
  /** An image that cannot be verified counts as intact. A damaged one remains so until an intact copy replaces it. */
  check(localId: string, mode: CheckMode): Promise<Damage | undefined>
  verify(localId: string, options: VerifyOptions): Promise<Damage | undefined>
  knownDamage(localId: string): Damage | undefined
  markDamaged(localId: string, damage: Damage): Promise<void>
}

interface CheckerOptions {
  readonly dataDir: string
  readonly log: Logger
  readonly openStorage: () => Promise<ImageStorage>
  /** Called when an image becomes damaged or intact. */
  readonly onChange: (localId: string, damage: Damage | undefined) => Promise<void>
}

const VERIFY_TIMEOUT_MS = 10 * 60_000
const MIN_REST_MS = 5_000
/** Background verification of an image takes at most a hundredth of the time. */
const REST_FACTOR = 100

export function createImageChecker(options: CheckerOptions, signal: AbortSignal): ImageChecker {
  const { dataDir, log, openStorage, onChange } = options
  const verifier = openLayerVerifier(dataDir)
  const damages = new Map<string, Damage>()
  const dueAtMs = new Map<string, number>()
  const running = new Map<string, Promise<Damage | undefined>>()

  const setDamage = async (localId: string, damage: Damage | undefined): Promise<void> => {
    const wasDamaged = damages.delete(localId)
    if (damage) damages.set(localId, damage)
    if (wasDamaged !== damages.has(localId)) await onChange(localId, damage)
  }
  const inspect = async (localId: string, settings: VerifyOptions, deadline: AbortSignal): Promise<void> => {
    const storage = await openStorage()
    const layers = await storage.listLayers(localId)
    if (layers.length === 0) return
    const damage = await verifier.verify(layers, settings, deadline)
    // An image that was removed meanwhile has lost its files, too.
    if (damage && (await storage.listLayers(localId)).at(-1)?.directory !== layers.at(-1)?.directory) return
    await setDamage(localId, damage)
    verifier.save(storage.flush).catch((err: unknown) => log.debug({ err }, 'verified layers not recorded'))
  }
  const verify: ImageChecker['verify'] = async (localId, settings) => {
    const begunMs = performance.now()
    try {
      await withDeadline(signal, VERIFY_TIMEOUT_MS, (deadline) => inspect(localId, settings, deadline))
    } catch (err) {
      if (err instanceof EngineUnavailableError || signal.aborted) throw err
      log.warn({ err, image: localId }, 'cannot verify the image')
    }
    const nowMs = performance.now()
    dueAtMs.set(localId, nowMs + Math.max(MIN_REST_MS, REST_FACTOR * (nowMs - begunMs)))
    return damages.get(localId)
  }
  const verifyShared = (localId: string, isThorough: boolean): Promise<Damage | undefined> => {
    const key = `${localId} ${isThorough}`
    const result = running.get(key) ?? verify(localId, { isThorough }).finally(() => running.delete(key))
    running.set(key, result)
    return result
  }
  return {
    verify,
    knownDamage: (localId) => damages.get(localId),
    markDamaged: setDamage,
    check: async (localId, mode) => {
      const dueMs = dueAtMs.get(localId)
      if (dueMs === undefined || damages.has(localId) || mode === 'now' || mode === 'thorough')
        return verifyShared(localId, mode === 'thorough')
      // If Docker is unavailable, the container's start reports it.
      if (mode === 'background' && performance.now() >= dueMs) verifyShared(localId, false).catch(() => undefined)
      return undefined
    },
  }
}
