/** Makes a container's image available according to its pull policy. */
import { canRun } from '../../lib/images/holders.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { LoadedImages } from '../images/index.ts'
import type { RecordImageEvent } from '../images/resolve.ts'
import { machineArchitecture } from '../machine/facts.ts'
import type { Engine, ImageInfo, RegistryLogin } from './engine.ts'
import type { PodContainer } from './plan.ts'
import { ContainerError } from './start-failure.ts'

/** A pull that takes longer is canceled and retried later. */
const PULL_MS = 20 * 60_000

export interface ImageSources {
  readonly onPulled: (id: string) => void
  /** Without it, images come only from registries. */
  readonly loadedImages?: Pick<LoadedImages, 'resolve' | 'trackName'> | undefined
}

interface ImageCallbacks extends ImageSources {
  readonly recordEvent: RecordImageEvent
}

/** A loaded image takes precedence over a registry's. Loading the image ends the backoff after a failure. */
export async function ensureImage(
  engine: Engine,
  container: PodContainer,
  logins: readonly RegistryLogin[],
  callbacks: ImageCallbacks,
  signal: AbortSignal,
): Promise<ImageInfo> {
  const { loadedImages, recordEvent } = callbacks
  const { image: name = '' } = container
  const hasBeenLoaded = loadedImages?.trackName(name)
  try {
    const loaded = await loadedImages?.resolve(name, recordEvent)
    const image = loaded ?? (await pullByPolicy(engine, container, logins, callbacks, signal))
    // The machine may have an emulator, so this is not an error.
    if (!canRun(machineArchitecture(), image.architecture)) {
      const mismatch = `is for the architecture ${image.architecture}, but the machine is ${machineArchitecture()}`
      recordEvent('Warning', 'ImageArchitectureMismatch', `Image "${name}" ${mismatch}`)
    }
    return image
  } catch (error) {
    throw error instanceof ContainerError ? new ContainerError(error.reason, error.message, hasBeenLoaded) : error
  }
}

async function pullByPolicy(
  engine: Engine,
  { image = '', imagePullPolicy }: PodContainer,
  logins: readonly RegistryLogin[],
  { onPulled, recordEvent }: ImageCallbacks,
  signal: AbortSignal,
): Promise<ImageInfo> {
  const present = await engine.image(image).catch((error: Error) => throwInvalidImageName(image, error))
  if (present && imagePullPolicy !== 'Always') {
    recordEvent('Normal', 'Pulled', `Container image "${image}" already present on machine`)
    return present
  }
  if (imagePullPolicy === 'Never')
    throw new ContainerError('ErrImageNeverPull', `Container image "${image}" is not present with pull policy of Never`)
  recordEvent('Normal', 'Pulling', `Pulling image "${image}"`)
  const begunMs = performance.now()
  try {
    await withDeadline(signal, PULL_MS, (stop) => pullWithAny(engine, image, logins, stop))
  } catch (error) {
    const hint = present ? '; the machine has an image of this name, but imagePullPolicy is Always' : ''
    throw new ContainerError('ErrImagePull', errorMessage(error) + hint)
  }
  const pulled = await engine.image(image)
  if (pulled === undefined)
    throw new ContainerError('ErrImagePull', `"${image}" was pulled, but Docker does not have it`)
  if (pulled.id !== present?.id) onPulled(pulled.id)
  recordEvent(
    'Normal',
    'Pulled',
    `Successfully pulled image "${image}" in ${Math.round(performance.now() - begunMs)}ms`,
  )
  return pulled
}

/** Tries each login until one works, and pulls anonymously if there is none. Rejects with all distinct errors. */
async function pullWithAny(
  engine: Engine,
  image: string,
  logins: readonly RegistryLogin[],
  signal: AbortSignal,
): Promise<void> {
  const failures = new Set<string>()
  for (const login of logins.length > 0 ? logins : [undefined]) {
    try {
      return await engine.pull(image, login, signal)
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
