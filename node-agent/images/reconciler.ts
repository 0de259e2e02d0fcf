/** Brings the images of this machine in line with the LoadedImages. */
import { isObsolete, type LoadedImage } from '../../crds/image/loaded-image.ts'
import { selectBuild } from '../../lib/domain/images/holders.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { machineArchitecture } from '../machine/facts.ts'
import type { ImageContext } from './context.ts'
import type { Inventory } from './inventory.ts'
import { assignRecord, type LocalStore, releaseName, removeReplacedBuilds } from './local-store.ts'

interface SyncOptions {
  /** The names of the LoadedImages that this machine is asked to copy. */
  readonly wanted: readonly string[]
  /** Also gives up the images that are about to be collected, and old builds whose successor has not arrived. */
  readonly isDiskFull: boolean
}

/** Returns the images that this machine should copy, or undefined if the sync must be repeated. */
export async function syncImages(
  context: ImageContext,
  options: SyncOptions,
  signal: AbortSignal,
): Promise<LoadedImage[] | undefined> {
  const { inventory, integrity, serialize } = context
  for (const { localId } of inventory.list()) await integrity.check(localId, 'once')
  const inventoryBefore = inventory.list()
  // A cache could lack a LoadedImage that a container start has already seen, and the image would be deleted.
  const items = await context.listRecords(signal)
  const builds = [...groupBy(items, ({ spec }) => spec.reference).values()].flatMap(
    (images) => selectBuild(images, machineArchitecture()) ?? [],
  )
  // Docker may have a wanted build from an interrupted load or copy.
  for (const { spec } of builds.filter((build) => isRelevant(build, inventory, options.wanted)))
    if (inventory.findById(spec.id) === undefined) await integrity.check(spec.id, 'now')
  const store = await context.openStore()
  return serialize(async () => (inventory.list() === inventoryBefore ? applyBuilds(store, builds, options) : undefined))
}

function isRelevant({ metadata, spec }: LoadedImage, inventory: Inventory, wanted: readonly string[]): boolean {
  return (
    wanted.includes(metadata.name) || Boolean(inventory.findById(spec.id) ?? inventory.findByReference(spec.reference))
  )
}

/** `builds` has the current build of each name. Returns those that are missing. */
async function applyBuilds(
  store: LocalStore,
  builds: readonly LoadedImage[],
  { wanted, isDiskFull }: SyncOptions,
): Promise<LoadedImage[]> {
  const { inventory } = store
  const missing: LoadedImage[] = []
  for (const build of builds.filter((candidate) => isRelevant(candidate, inventory, wanted))) {
    const isPresent = (await assignRecord(store, build)) !== undefined
    if (!isPresent && !isObsolete(build)) missing.push(build)
    if (isDiskFull && (!isPresent || isObsolete(build))) await releaseName(store, build.spec.reference)
  }
  const recordedNames = new Set(builds.map(({ spec }) => spec.reference))
  for (const reference of inventory.list().flatMap(({ references }) => references))
    if (!recordedNames.has(reference)) await releaseName(store, reference)
  await removeReplacedBuilds(store)
  return missing
}
