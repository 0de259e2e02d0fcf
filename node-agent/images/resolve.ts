/** Provides the loaded image that a container names, regardless of its pull policy. */
import { currentImageStatus, type LoadedImage } from '../../crds/image/loaded-image.ts'
import { isGeneratedBuild, isTaggedReference, normalizeReference, shortImageId } from '../../crds/image/reference.ts'
import { canRun, selectBuild } from '../../lib/domain/images/holders.ts'
import { matchesDigest } from '../../lib/domain/images/source-digests.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { machineArchitecture } from '../machine/facts.ts'
import { EngineUnavailableError, type ImageInfo } from '../pods/engine.ts'
import { ContainerError } from '../pods/start-failure.ts'
import type { ImageContext } from './context.ts'
import { NoSourceError } from './copy.ts'
import type { CheckMode } from './integrity/checker.ts'
import { describeDamage, RepairError } from './integrity/index.ts'
import { assignName, assignRecord, releaseName, toLocalId } from './local-store.ts'

export type RecordImageEvent = (type: 'Normal' | 'Warning', reason: string, message: string) => void

/**
 * Returns undefined if no image was loaded under this name. Queries the server every time, because a watch can lag
 * behind that of the pods when the machine returns from an outage.
 */
export async function resolveLoadedImage(
  context: ImageContext,
  name: string,
  recordEvent: RecordImageEvent,
  mode: CheckMode = 'background',
): Promise<ImageInfo | undefined> {
  const pinned = name.includes('sha256:') && (await providePinnedBuild(context, name, recordEvent, mode))
  if (pinned) return { ...pinned, pinnedId: pinned.id }
  const reference = normalizeReference(name)
  if (!isTaggedReference(reference)) return undefined
  const { inventory, serialize } = context
  const inventoryBefore = inventory.list()
  const builds = await context.lookUp(reference).catch(() => undefined)
  const store = await context.openStore()
  if (builds === undefined) {
    const lastKnown = await useLastKnownBuild(context, reference, recordEvent, mode)
    return lastKnown ?? useTag(context, reference, 'is not on this machine, and the API server did not name a source')
  }
  const build = selectBuild(builds, machineArchitecture())
  if (build) return provideBuild(context, build, recordEvent, mode)
  if (inventory.findByReference(reference))
    // A change in the meantime may be a load that the answer does not include yet.
    await serialize(async () => (inventory.list() === inventoryBefore ? releaseName(store, reference) : undefined))
  if (builds.length > 0) return useOwnBuild(context, reference, builds)
  return useTag(context, reference, `is not loaded; ${describeReload(reference)}`)
}

/** A digest always stands for the same build, so a machine that has it needs no server, and a registry may provide it. */
async function providePinnedBuild(
  context: ImageContext,
  name: string,
  recordEvent: RecordImageEvent,
  mode: CheckMode,
): Promise<ImageInfo | undefined> {
  const { engine, inventory, integrity } = await context.openStore()
  const stored = inventory.list().find((image) => matchesDigest(image, name))
  const isPulled = stored === undefined && (await engine.image(name).catch(() => undefined)) !== undefined
  if (isPulled) return undefined
  const damage = stored && (await integrity.check(stored.localId, mode))
  const present = stored && !damage && (await engine.image(stored.localId))
  if (present) {
    recordEvent('Normal', 'Pulled', `Loaded image "${name}" already present on machine`)
    return present
  }
  const build = selectBuild(await context.lookUpDigest(name).catch(() => []), machineArchitecture())
  if (build === undefined && damage) throw new ContainerError('ImageDamaged', describeDamage(name, damage))
  if (build === undefined) return undefined
  try {
    return await provideBuild(context, build, recordEvent, mode)
  } catch (error) {
    if (!(error instanceof ContainerError) || error.reason !== 'ErrImagePull') throw error
    recordEvent('Warning', 'Failed', error.message)
    return undefined
  }
}

async function provideBuild(
  context: ImageContext,
  build: Readonly<LoadedImage>,
  recordEvent: RecordImageEvent,
  mode: CheckMode,
): Promise<ImageInfo> {
  const { reference, id } = build.spec
  const subject = `image "${reference}" (${shortImageId(id)})`
  const isRecorded = context.inventory.findById(id) !== undefined
  const damage = await context.integrity.check(toLocalId(context.inventory, id), isRecorded ? mode : 'now')
  if (damage) recordEvent('Warning', 'ImageDamaged', describeDamage(reference, damage))
  const present = await context.serialize(async () => assignRecord(await context.openStore(), build))
  if (present) {
    recordEvent('Normal', 'Pulled', `Loaded ${subject} already present on machine`)
    return present
  }
  recordEvent('Normal', 'Pulling', `Copying loaded ${subject} from another machine`)
  try {
    const { source, image } = await context.copy(build)
    recordEvent('Normal', 'Pulled', `Successfully copied ${subject} from ${source}`)
    return image
  } catch (error) {
    if (error instanceof EngineUnavailableError) throw error
    if (error instanceof RepairError) throw new ContainerError('ImageDamaged', error.message)
    const remedy = error instanceof NoSourceError ? `; ${describeRecovery(build)}` : ''
    if (damage)
      throw new ContainerError(
        'ImageDamaged',
        `${describeDamage(reference, damage)}, and copying it failed: ${errorMessage(error)}${remedy}`,
      )
    throw new ContainerError('ErrImagePull', `cannot copy the loaded ${subject}: ${errorMessage(error)}${remedy}`)
  }
}

/** For a server that is unreachable, or too old to know LoadedImages. */
async function useLastKnownBuild(
  context: ImageContext,
  reference: string,
  recordEvent: RecordImageEvent,
  mode: CheckMode,
): Promise<ImageInfo | undefined> {
  const stored = context.inventory.findByReference(reference)
  if (stored === undefined) return undefined
  const damage = await context.integrity.check(stored.localId, mode)
  if (damage)
    throw new ContainerError(
      'ImageDamaged',
      `${describeDamage(reference, damage)}; it is replaced when the API server responds`,
    )
  const image = await context.serialize(async () => assignName(await context.openStore(), { reference, id: stored.id }))
  const subject = `image "${reference}" (${shortImageId(stored.id)})`
  if (image) recordEvent('Warning', 'ImageNotChecked', `The API server did not respond; using the loaded ${subject}`)
  return image
}

/** A generated build is in no registry, so only a tag on this machine can provide it. */
async function useTag({ openStore }: ImageContext, reference: string, problem: string): Promise<ImageInfo | undefined> {
  if (!isGeneratedBuild(reference)) return undefined
  const image = await (await openStore()).engine.image(reference)
  if (image) return image
  throw new ContainerError('ErrImagePull', `the image "${reference}" ${problem}`)
}

/** The name was loaded only for other architectures. A registry could have an unrelated image of that name. */
async function useOwnBuild(
  { openStore, machineName }: ImageContext,
  reference: string,
  builds: readonly Readonly<LoadedImage>[],
): Promise<ImageInfo> {
  const architecture = machineArchitecture()
  const image = await (await openStore()).engine.image(reference)
  if (image && canRun(architecture, image.architecture)) return image
  const loadedFor = builds.map(({ spec }) => spec.architecture).join(' and ')
  const mismatch = `"${reference}" was loaded for the architecture ${loadedFor}, but ${machineName} is ${architecture}`
  throw new ContainerError('ImageArchitectureMismatch', mismatch)
}

function describeRecovery(build: Readonly<LoadedImage>): string {
  const reload = describeReload(build.spec.reference)
  return currentImageStatus(build)?.backup ? `wait for its restore from the backup repository, or ${reload}` : reload
}

function describeReload(reference: string): string {
  if (isGeneratedBuild(reference)) {
    const [, namespace] = reference.split('/')
    return `build it again with "flotilla compose up", or load it with "flotilla image load FILE.tar -n ${namespace}"`
  }
  return `load it again with "docker save ${reference} | flotilla image load -", or run "flotilla image remove ${reference} --force" to use a registry`
}
