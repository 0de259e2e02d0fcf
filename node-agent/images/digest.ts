/** Finds the digest that a name stands for. It downloads no layer and moves no tag, so it affects no container. */
import type Dockerode from 'dockerode'
import { isTaggedReference, normalizeReference, splitReference } from '../../crds/image/reference.ts'
import type { AuthorizedPull } from '../../lib/domain/agent-api/image-pulls.ts'
import { classifyOrigin, type ImageRecord } from '../../lib/domain/images/origin.ts'
import { DeadlineError } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { call, type Engine } from '../pods/engine.ts'
import { listPulledImages } from '../pods/image-cleaner.ts'
import { tryEachLogin } from '../pods/images.ts'
import { requireArchitecture } from './architecture.ts'
import type { ImageContext } from './context.ts'

interface PresentImage extends ImageRecord {
  /** The manifest or index, in the containerd image store. */
  readonly Descriptor?: { readonly digest?: string } | undefined
}

const REGISTRY_TIMEOUT_MS = 45_000
/** An image that the machine has must not wait long for a registry that is down. */
const CONFIRMATION_TIMEOUT_MS = 3_000
/** Docker passes on a registry's 401 or 403 only as text. */
const DENIAL = /unauthorized|denied|forbidden|no basic auth|authoriz|authentication/i

/**
 * Returns undefined for an image that runs by its name, because it was loaded, or built or imported on the machine.
 * Rejects with the registry's message.
 */
export async function resolveDigest(
  context: ImageContext,
  pull: AuthorizedPull,
  signal: AbortSignal,
): Promise<string | undefined> {
  const name = normalizeReference(pull.image)
  if (isTaggedReference(name) && (await context.lookUp(name).catch(() => [])).length > 0) return undefined
  const { engine } = await context.openStore()
  const present = pull.policy === 'Always' ? undefined : await engine.image(pull.runningId ?? name)
  if (present) return findPresentDigest(context, present.id, pull, signal)
  // The tag's current image is no substitute for the one that runs.
  if (pull.runningId !== undefined) return undefined
  if (pull.policy === 'Never') throw new Error('the machine does not have it, and the pull policy is "never"')

  const { Descriptor, Platforms } = await queryRegistry(engine, name, pull, REGISTRY_TIMEOUT_MS, signal)
  requireArchitecture((Platforms ?? []).map(({ architecture }) => architecture))
  return Descriptor.digest
}

/** Returns only a digest by which other machines can be expected to pull the image. */
async function findPresentDigest(
  { openStore, dataDir }: ImageContext,
  localId: string,
  pull: AuthorizedPull,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { engine } = await openStore()
  const image: PresentImage = await call(() => engine.docker.getImage(localId).inspect())
  const isPulledForPod = (await listPulledImages(dataDir)).includes(localId)
  if (!isPulledForPod && classifyOrigin(image) !== 'registry') return undefined

  const [tagged = ''] = pull.image.split('@')
  const { repository } = splitReference(normalizeReference(tagged))
  const named = image.RepoDigests?.filter((reference) => reference.startsWith(`${repository}@`)) ?? []
  // In the containerd image store, an image loses its repository when its tag moves on.
  const digest = named[0]?.split('@')[1] ?? (pull.runningId && image.Descriptor?.digest)
  if (!digest) return undefined
  if (isPulledForPod && pull.runningId !== undefined) return digest
  if (pull.policy === 'Never') return undefined
  try {
    await queryRegistry(engine, `${repository}@${digest}`, pull, CONFIRMATION_TIMEOUT_MS, signal)
    return digest
  } catch (error) {
    // An administrator has provided the image, perhaps with a login that no namespace has.
    if (!isPulledForPod) return undefined
    // The pod may have been another namespace's.
    if (DENIAL.test(errorMessage(error))) throw error
    return digest
  }
}

function queryRegistry(
  { docker }: Engine,
  reference: string,
  { logins }: AuthorizedPull,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Dockerode.ImageDistributionInfo> {
  return tryEachLogin(logins, signal, (login) => {
    const options = { authconfig: login as Dockerode.AuthConfig | undefined }
    return call(() => docker.getImage(reference).distribution(options), scaledTimeout(timeoutMs)).catch((cause) => {
      throw cause instanceof DeadlineError ? new Error('its registry does not respond', { cause }) : cause
    })
  })
}
