/** Tracks which images are damaged, and decides when an image is verified again. All IDs are Docker's. */
import type { Logger } from 'pino'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { EngineUnavailableError } from '../../pods/engine.ts'
import type { Damage } from './layer.ts'
import type { ImageStorage } from './storage.ts'
import { type LayerVerifier, openLayerVerifier, type VerifyOptions } from './verifier.ts'

/**
 * Each mode waits for the first verification of an image since the agent started. After that, `once` does nothing,
 * `background` repeats it now and then without waiting, and `now` and `thorough` (see `VerifyOptions`) wait for another.
 * Only `now` waits until the end of a slow verification.
 */
export type CheckMode = 'once' | 'background' | 'now' | 'thorough'

export interface ImageChecker {
  /** An image that cannot be verified counts as intact. A damaged one remains so until an intact copy replaces it. */
  check(localId: string, mode: CheckMode): Promise<Damage | undefined>
  /** Unlike `check` and `knownDamage`, also reports damage that is limited to an index. */
  verify(localId: string, options: VerifyOptions): Promise<Damage | undefined>
  measureLayer: LayerVerifier['measure']
  knownDamage(localId: string): Damage | undefined
  isExportable(localId: string): boolean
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
/** A container waits this long for the checksums, and then for a comparison of the sizes alone. */
const WAIT_MS = { checksums: 2_000, sizes: 20_000 }
const MIN_REST_MS = 5_000
/** Background verification of an image takes at most a hundredth of the time. */
const REST_FACTOR = 100

export function createImageChecker(options: CheckerOptions, signal: AbortSignal): ImageChecker {
  const { dataDir, log, openStorage, onChange } = options
  const verifier = openLayerVerifier(dataDir)
  const damages = new Map<string, Damage>()
  const dueAtMs = new Map<string, number>()
  const running = new Map<string, Promise<Damage | undefined>>()

  const knownDamage = (localId: string): Damage | undefined => {
    const damage = damages.get(localId)
    return damage?.isIndexOnly ? undefined : damage
  }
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
    // Correct sizes do not prove that an image is intact.
    if (settings.isSizeOnly && (damage === undefined || damage.isIndexOnly)) return
    // Missing files are not damage if the image was removed during the check.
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
  const verifyShared = (localId: string, settings: VerifyOptions): Promise<Damage | undefined> => {
    const key = `${localId} ${JSON.stringify(settings)}`
    const result = running.get(key) ?? verify(localId, settings).finally(() => running.delete(key))
    running.set(key, result)
    return result
  }
  const verifyBriefly = async (localId: string, settings: VerifyOptions): Promise<void> => {
    if (await finishesWithin(verifyShared(localId, settings), WAIT_MS.checksums)) return
    await finishesWithin(verifyShared(localId, { isSizeOnly: true }), WAIT_MS.sizes)
  }
  return {
    verify,
    measureLayer: verifier.measure,
    knownDamage,
    isExportable: (localId) => !damages.has(localId),
    markDamaged: setDamage,
    check: async (localId, mode) => {
      const dueMs = dueAtMs.get(localId)
      if (mode === 'now') await verifyShared(localId, {})
      else if (mode === 'thorough') await verifyBriefly(localId, { isThorough: true })
      else if (dueMs === undefined || knownDamage(localId)) await verifyBriefly(localId, {})
      // If Docker is unavailable, the container's start reports it.
      else if (mode === 'background' && performance.now() >= dueMs) verifyShared(localId, {}).catch(() => undefined)
      return knownDamage(localId)
    },
  }
}

/** The work continues after the timeout. */
function finishesWithin(work: Promise<unknown>, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, timeoutMs, false)
    void work.then(() => resolve(true), reject).finally(() => clearTimeout(timer))
  })
}
