/** Makes a container's image available according to its pull policy. */

import { limiter } from '../../lib/async/limiter.ts'
import { canRun } from '../../lib/domain/images/holders.ts'
import { toCopyReference } from '../../lib/domain/images/pulled-copies.ts'
import type { RegistryLogin } from '../../lib/domain/images/registry-logins.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { CheckMode } from '../images/integrity/checker.ts'
import { describeDamage, type Fetched, type ImageIntegrity, RepairError } from '../images/integrity/index.ts'
import { findImageId, isFromRegistry } from '../images/integrity/names.ts'
import type { RecordImageEvent } from '../images/resolve.ts'
import { machineArchitecture } from '../machine/facts.ts'
import { call, type Engine, type EngineContainer, type ImageInfo, importSandboxImage } from './engine.ts'
import type { PodContainer } from './plan.ts'
import { SANDBOX_IMAGE } from './sandbox-image.ts'
import { ContainerError, type StartFailure } from './start-failure.ts'

/** A pull that takes longer is canceled and retried later. */
const PULL_MS = 20 * 60_000
const EARLY_EXIT_MS = 10_000
const LOAD_REMEDY = 'load it with "flotilla image load FILE.tar"'

const serializeSandboxBuilds = limiter(1)

type ImageUse = Pick<PodContainer, 'image' | 'imagePullPolicy'>

export interface ImageResolver {
  /** Also covers the images that are not loaded ones. */
  readonly integrity: ImageIntegrity
  /** Notes that a registry has served the image without a login. Takes Docker's ID. */
  recordAnonymousPull(localId: string): void
  /** Likewise, for a login of this namespace. */
  recordPrivatePull(namespace: string, localId: string): void
  /** Returns a function that reports whether this name has since been given to another build, or was repaired. */
  trackName(name: string): () => boolean
  /** See `resolveLoadedImage`. Rejects with a ContainerError if the image is unavailable. */
  resolve(name: string, recordEvent: RecordImageEvent, mode?: CheckMode): Promise<ImageInfo | undefined>
}

export interface ImageSources {
  readonly onPulled: (id: string) => void
  /** Without it, images come only from registries, and are not verified. */
  readonly loadedImages?: ImageResolver | undefined
}

interface ImageCallbacks extends ImageSources {
  /** That of the pod. Without it, the images of all namespaces are refused. */
  readonly namespace?: string | undefined
  readonly recordEvent: RecordImageEvent
  readonly onProgress?: (downloadedBytes: number) => void
  /** Default: `background`. */
  readonly checkMode?: CheckMode
}

/** A loaded image takes precedence over a registry's. Loading the image ends the backoff after a failure. */
export async function ensureImage(
  engine: Engine,
  container: ImageUse,
  logins: readonly RegistryLogin[],
  callbacks: ImageCallbacks,
  signal: AbortSignal,
): Promise<ImageInfo> {
  const { loadedImages, recordEvent } = callbacks
  const { image: name = '' } = container
  const hasBeenLoaded = loadedImages?.trackName(name)
  try {
    const loaded = await loadedImages?.resolve(name, recordEvent, callbacks.checkMode)
    const image = loaded ?? (await pullByPolicy(engine, container, logins, callbacks, signal))
    if (isForeign(image, callbacks))
      throw new ContainerError('ErrImagePull', `the image "${name}" belongs to another namespace`)
    // The machine may have an emulator, so this is not an error.
    if (!canRun(machineArchitecture(), image.architecture)) {
      const mismatch = `is for the architecture ${image.architecture}, but the machine is ${machineArchitecture()}`
      recordEvent('Warning', 'ImageArchitectureMismatch', `Image "${name}" ${mismatch}`)
    }
    // Another pod's pull can move the tag to an image that has not been checked.
    return loaded ?? { ...image, pinnedId: image.id }
  } catch (error) {
    throw error instanceof ContainerError ? new ContainerError(error.reason, error.message, hasBeenLoaded) : error
  }
}

function isForeign(image: ImageInfo | undefined, { namespace }: ImageCallbacks): boolean {
  return image?.ownerNamespace !== undefined && image.ownerNamespace !== namespace
}

async function pullByPolicy(
  engine: Engine,
  { image = '', imagePullPolicy }: ImageUse,
  logins: readonly RegistryLogin[],
  callbacks: ImageCallbacks,
  signal: AbortSignal,
): Promise<ImageInfo> {
  const { recordEvent, loadedImages, checkMode = 'background' } = callbacks
  const integrity = loadedImages?.integrity
  const inspected = await engine.image(image).catch(() => undefined)
  const foundId =
    inspected?.id ?? (await findImageId(engine, image).catch((error: Error) => throwInvalidImageName(image, error)))
  // Docker also takes a name such as "db" as the beginning of an ID.
  const presentId = isForeign(inspected, callbacks) ? undefined : foundId
  const damage = presentId === undefined ? undefined : await integrity?.check(presentId, inspected ? checkMode : 'now')
  if (presentId && !damage && imagePullPolicy !== 'Always') {
    recordEvent('Normal', 'Pulled', `Container image "${image}" already present on machine`)
    return inspected ?? requireImage(engine, image)
  }
  const problem = damage && describeDamage(image, damage)
  if (problem) recordEvent('Warning', 'ImageDamaged', problem)
  if (presentId && problem && imagePullPolicy !== 'Always' && !(await isFromRegistry(engine, presentId))) {
    // A registry's image of that name is another program. Nothing can replace this one, so it runs if it can.
    if (inspected && checkMode !== 'thorough') return inspected
    throw new ContainerError('ImageDamaged', `${problem}, and it is not from a registry; ${LOAD_REMEDY}`)
  }
  if (imagePullPolicy === 'Never') {
    if (problem) throw new ContainerError('ImageDamaged', `${problem}, and imagePullPolicy is Never; ${LOAD_REMEDY}`)
    throw new ContainerError('ErrImageNeverPull', `Container image "${image}" is not present with pull policy of Never`)
  }
  const copied = presentId ? undefined : await findCopy(engine, { image, imagePullPolicy }, callbacks)
  return copied ?? pullImage(engine, { image, logins, presentId, problem }, callbacks, signal)
}

/** The intact copy that a drain has sent for this namespace while the registry was down. */
async function findCopy(
  engine: Engine,
  { image = '', imagePullPolicy }: ImageUse,
  callbacks: ImageCallbacks,
): Promise<ImageInfo | undefined> {
  const { namespace, loadedImages, onPulled, recordEvent, checkMode = 'background' } = callbacks
  if (namespace === undefined || imagePullPolicy === 'Always') return undefined
  const copy = await engine.image(toCopyReference(namespace, image)).catch(() => undefined)
  if (copy === undefined || (await loadedImages?.integrity.check(copy.id, checkMode))) return undefined
  onPulled(copy.id)
  recordEvent('Normal', 'Pulled', `Container image "${image}" was copied from a drained machine`)
  return copy
}

interface PullRequest {
  readonly image: string
  readonly logins: readonly RegistryLogin[]
  /** The image that has this name on the machine. */
  readonly presentId: string | undefined
  /** Describes the damage of that image. */
  readonly problem: string | undefined
}

async function pullImage(
  engine: Engine,
  { image, logins, presentId, problem }: PullRequest,
  { namespace, onPulled, onProgress, recordEvent, loadedImages }: ImageCallbacks,
  signal: AbortSignal,
): Promise<ImageInfo> {
  const integrity = loadedImages?.integrity
  recordEvent('Normal', 'Pulling', `Pulling image "${image}"`)
  const begunMs = performance.now()
  const pull = async (): Promise<Fetched> => {
    await withDeadline(signal, PULL_MS, (stop) =>
      tryEachLogin(logins, stop, (login) => engine.pull(image, login, stop, onProgress)),
    )
    const id = await findImageId(engine, image)
    if (id === undefined) throw new Error(`"${image}" was pulled, but Docker does not have it`)
    if (id !== presentId || problem) onPulled(id)
    if (logins.length === 0) loadedImages?.recordAnonymousPull(id)
    else if (namespace !== undefined) loadedImages?.recordPrivatePull(namespace, id)
    return { localId: id }
  }
  try {
    await (integrity ? integrity.acquire(pull, presentId) : pull())
  } catch (error) {
    if (error instanceof RepairError) throw new ContainerError('ImageDamaged', error.message)
    if (problem)
      throw new ContainerError(
        'ImageDamaged',
        `${problem}, and pulling it failed: ${errorMessage(error)}; restore access to its registry, or ${LOAD_REMEDY}`,
      )
    const hint = presentId ? '; the machine has an image of this name, but imagePullPolicy is Always' : ''
    throw new ContainerError('ErrImagePull', errorMessage(error) + hint)
  }
  const pulled = await requireImage(engine, image)
  recordEvent(
    'Normal',
    'Pulled',
    `Successfully pulled image "${image}" in ${Math.round(performance.now() - begunMs)}ms`,
  )
  return pulled
}

async function requireImage(engine: Engine, name: string): Promise<ImageInfo> {
  const image = await engine.image(name)
  if (image === undefined) throw new ContainerError('ErrImagePull', `the image "${name}" has just been removed`)
  return image
}

/** Builds the sandbox image if it is absent or damaged. Running sandboxes keep the image that they have. */
export async function ensureIntactSandboxImage(
  engine: Engine,
  { loadedImages }: Pick<ImageSources, 'loadedImages'>,
  mode: CheckMode,
): Promise<void> {
  const integrity = loadedImages?.integrity
  if (integrity === undefined) return
  const presentId = await findImageId(engine, SANDBOX_IMAGE)
  if (presentId && !(await integrity.check(presentId, mode))) return
  const build = async (): Promise<Fetched> => {
    const existingId = await findImageId(engine, SANDBOX_IMAGE)
    if (existingId && !integrity.knownDamage(existingId)) return { localId: existingId }
    await call(() => importSandboxImage(engine.docker), PULL_MS)
    // Docker refuses this while a sandbox uses the image.
    if (existingId) await call(() => engine.docker.getImage(existingId).remove()).catch(() => undefined)
    return { localId: (await requireImage(engine, SANDBOX_IMAGE)).id }
  }
  await serializeSandboxBuilds(async () => integrity.acquire(build, await findImageId(engine, SANDBOX_IMAGE)))
}

/** A container waits for another verification of its image only if it could not start, or failed right after it did. */
export function chooseCheckMode(last: EngineContainer | undefined, failure: StartFailure | undefined): CheckMode {
  if (failure !== undefined || last?.error) return 'thorough'
  const lastedMs = Date.parse(last?.finishedAt ?? '') - Date.parse(last?.startedAt ?? '')
  return lastedMs < EARLY_EXIT_MS ? 'thorough' : 'background'
}

/** Tries each login until one works, and is anonymous if there is none. Rejects with all distinct errors. */
export async function tryEachLogin<T>(
  logins: readonly RegistryLogin[],
  signal: AbortSignal,
  request: (login: RegistryLogin | undefined) => Promise<T>,
): Promise<T> {
  const failures = new Set<string>()
  for (const login of logins.length > 0 ? logins : [undefined]) {
    try {
      return await request(login)
    } catch (error) {
      signal.throwIfAborted()
      failures.add(errorMessage(error))
    }
  }
  throw new Error([...failures].join('; '))
}

/** Converts Docker's error for a malformed image reference into InvalidImageName. */
function throwInvalidImageName(image: string, error: Error): never {
  const [why] = /invalid reference format.*/.exec(error.message) ?? []
  if (why === undefined) throw error
  const parsing = `couldn't parse image name "${image}": ${why}`
  throw new ContainerError('InvalidImageName', `Failed to apply default image tag "${image}": ${parsing}`)
}
