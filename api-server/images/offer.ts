/** Answers a client's offer: an image that the namespace may already run gets another name instead of an upload. */
import { DEFAULT_COPIES, LoadedImage, type LoadedImageSpec } from '../../crds/image/loaded-image.ts'
import { canSendImage } from '../../lib/domain/images/holders.ts'
import type { ImageOffer, OfferResult } from '../../lib/domain/server-api/namespace-images.ts'
import { deleteLoadedImages, listLoadedImages, matchesImageId, writeLoadedImage } from '../registry/loaded-images.ts'
import { requireNamespace } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'
import { requireWithin } from './limits.ts'
import { lockLoads } from './lock.ts'
import { listMachines, listRemovalWarnings, planRecords, qualifyNames, readLimits } from './records.ts'

interface Match {
  readonly originalId: string
  readonly source: LoadedImageSpec
  readonly spec: LoadedImageSpec
}

/** The new names count toward the namespace's limits, as an upload would. */
export async function answerOffer(
  registry: Registry,
  namespace: string,
  offer: ImageOffer,
  signal: AbortSignal,
): Promise<OfferResult> {
  const candidates = await findMatches(registry, namespace, offer)
  if (candidates.length === 0 || offer.dryRun) return { reused: listNames(candidates), warnings: [] }

  await using lock = await lockLoads(registry, namespace, signal)
  // The load that held the lock may have removed a source.
  const matches = await findMatches(registry, namespace, offer)
  const reused = listNames(matches)
  requireNamespace(registry, LoadedImage, namespace, reused.join())
  const limits = readLimits(registry, namespace)
  const specs = matches.map(({ spec }) => spec)
  for (const { reference, sizeBytes } of specs) requireWithin(limits, 'imageBytes', sizeBytes, `the image ${reference}`)
  const keep = [...offer.keep, ...matches.map(({ source }) => source.reference)]
  const { removed } = await planRecords(registry, specs, limits, keep)
  await lock.renew()
  await deleteLoadedImages(registry, removed)
  for (const { spec, originalId } of matches) await writeLoadedImage(registry, spec, originalId)
  return { reused, warnings: listRemovalWarnings(removed) }
}

/** An ID does not prove that the client has the content, so the images of other namespaces are treated as absent. */
export function listReusableImages(registry: Registry, namespace: string): LoadedImage[] {
  const machines = listMachines(registry)
  return listLoadedImages(registry)
    .filter(({ spec }) => spec.namespace === undefined || spec.namespace === namespace)
    .filter(({ spec }) => machines.some((machine) => canSendImage(machine, spec.id)))
}

async function findMatches(registry: Registry, namespace: string, offer: ImageOffer): Promise<Match[]> {
  await registry.cacheSync.ensure()
  const reusable = listReusableImages(registry, namespace)
  const common = { namespace, loadedAt: new Date().toISOString(), copies: DEFAULT_COPIES }
  return qualifyNames(offer, namespace).images.flatMap(({ id, references }) => {
    const source = reusable.find((image) => matchesImageId(image, id))?.spec
    if (source === undefined) return []
    return references.map((reference) => ({ originalId: id, source, spec: { ...source, ...common, reference } }))
  })
}

function listNames(matches: readonly Match[]): string[] {
  return matches.map(({ spec }) => spec.reference)
}
