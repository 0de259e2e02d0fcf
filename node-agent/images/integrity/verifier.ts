/** Verifies layers, and remembers the results so that the contents of an unchanged layer are rarely read again. */
import { existsSync } from 'node:fs'
import { type Limiter, limiter } from '../../../lib/async/limiter.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { looseJson } from '../../records/formats.ts'
import { openRecord } from '../../records/store.ts'
import { compareFiles, type Damage, isDiskError, type Layer, statIfExists, surveyLayer } from './layer.ts'

export interface VerifyOptions {
  /** Also reads the files that appear unchanged, unless that was done within the last hour. */
  readonly isThorough?: boolean
  /** Computes no checksums of files, and does not wait for a verification that does. */
  readonly isSizeOnly?: boolean
  /** Docker has checked the digests of the layers that it unpacked since this time. */
  readonly unpackedSinceMs?: number
  /** The caller has just put the layers on disk. */
  readonly isFlushed?: boolean
  /** The chain IDs of layers to skip, because they have just been verified. */
  readonly reusedLayers?: readonly string[]
}

export interface LayerVerifier {
  /** Resolves with the damage of the lowest damaged layer. Damaged files take precedence over a damaged index. */
  verify(layers: readonly Layer[], options: VerifyOptions, signal: AbortSignal): Promise<Damage | undefined>
  /** See `LayerSurvey.sizeBytes`. */
  measure(layer: Layer, signal: AbortSignal): Promise<number>
  /** Writes new results, if any. A result holds after a power cut only if `flush` has put the layer on disk first. */
  save(flush: () => Promise<void>): Promise<void>
}

interface LayerResult {
  readonly directory: string
  readonly index: string | undefined
  readonly fingerprint: string
  /** Absent in the results of release 0.4.0. */
  readonly sizeBytes?: number
  readonly comparedAtMs: number
  readonly damage: Damage | undefined
}

const COMPARE_INTERVAL_MS = 3_600_000

export function openLayerVerifier(dataDir: string): LayerVerifier {
  const file = openRecord(dataDir, 'verifiedLayers', looseJson<{ layers?: LayerResult[] }>())
  const results = new Map((file.readSync()?.layers ?? []).map((result) => [keyOf(result), result]))
  /** Images that share a layer wait for one comparison. */
  const locks = new Map<string, Limiter>()
  const serializeSaves = limiter(1)
  /** The results whose layers may not be on disk yet. */
  const unflushed = new Set<LayerResult>()
  let hasUnsavedResults = false

  const compareLayer = async (layer: Layer, options: VerifyOptions, signal: AbortSignal) => {
    const { directory, index } = layer
    const description = await layer.checkMetadata?.()
    if (description) return { path: directory, description }
    const survey = await surveyLayer(layer, signal)
    const known = results.get(keyOf(layer))
    const isDue = options.isThorough && Math.abs(Date.now() - (known?.comparedAtMs ?? 0)) > COMPARE_INTERVAL_MS
    if (known?.fingerprint === survey.fingerprint && !isDue) return known.damage
    if (options.isSizeOnly) return compareFiles(layer, survey, true, signal)
    const isNew = known === undefined && (await wasJustUnpacked(layer, options))
    const damage = isNew ? undefined : await compareFiles(layer, survey, false, signal)
    const { fingerprint, sizeBytes } = survey
    const result: LayerResult = { directory, index, fingerprint, sizeBytes, comparedAtMs: Date.now(), damage }
    results.set(keyOf(layer), result)
    if (!options.isFlushed) unflushed.add(result)
    hasUnsavedResults = true
    return damage
  }
  const verifyLayer = async (layer: Layer, options: VerifyOptions, signal: AbortSignal) => {
    const damage: Damage | undefined = await compareLayer(layer, options, signal).catch((error: unknown) => {
      if (!isDiskError(error)) throw error
      return { path: layer.directory, description: `a file is unreadable: ${errorMessage(error)}`, isUnreadable: true }
    })
    // The layer is read again next time, because the disk may have recovered.
    if (damage?.isUnreadable) results.delete(keyOf(layer))
    return damage
  }
  return {
    verify: async (layers, options, signal) => {
      let indexDamage: Damage | undefined
      for (const layer of layers) {
        if (options.reusedLayers?.includes(layer.chainId)) continue
        const lock = locks.get(keyOf(layer)) ?? limiter(1)
        locks.set(keyOf(layer), lock)
        const run = (): Promise<Damage | undefined> => verifyLayer(layer, options, signal)
        const damage = await (options.isSizeOnly ? run() : lock(run))
        if (damage && !damage.isIndexOnly) return damage
        indexDamage ??= damage
      }
      return indexDamage
    },
    measure: async (layer, signal) =>
      results.get(keyOf(layer))?.sizeBytes ?? (await surveyLayer(layer, signal)).sizeBytes,
    save: (flush) =>
      serializeSaves(async () => {
        if (!hasUnsavedResults) return
        hasUnsavedResults = false
        for (const [key, { directory }] of results) {
          if (existsSync(directory)) continue
          results.delete(key)
          locks.delete(key)
        }
        const layers = [...results.values()]
        const flushing = [...unflushed]
        if (flushing.length > 0) await flush()
        for (const result of flushing) unflushed.delete(result)
        await file.write({ layers })
      }),
  }
}

function keyOf({ directory, index }: Pick<Layer, 'directory' | 'index'>): string {
  return `${directory} ${index}`
}

async function wasJustUnpacked({ directory }: Layer, { unpackedSinceMs }: VerifyOptions): Promise<boolean> {
  if (unpackedSinceMs === undefined) return false
  const changedAtMs = (await statIfExists(directory))?.ctimeMs ?? 0
  return changedAtMs >= unpackedSinceMs && changedAtMs <= Date.now()
}
