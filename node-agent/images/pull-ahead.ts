/** Provides an image as a container start would, but before the pod exists. */
import { toTemplateKey } from '../../crds/kubernetes/compose-labels.ts'
import type { AuthorizedPull, PullResult } from '../../lib/domain/agent-api/image-pulls.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { call } from '../pods/engine.ts'
import { recordPulledImage } from '../pods/image-cleaner.ts'
import { ensureImage, type ImageSources } from '../pods/images.ts'
import { requireArchitecture } from './architecture.ts'
import type { ImageContext } from './context.ts'
import { resolveDigest } from './digest.ts'

export interface PullOptions extends AuthorizedPull {
  readonly isDryRun: boolean
  readonly onProgress: (downloadedBytes: number) => void
}

/** Rejects only if Docker does not respond, which says nothing about the image. */
export async function pullAhead(
  context: ImageContext,
  loadedImages: ImageSources['loadedImages'],
  pull: PullOptions,
  signal: AbortSignal,
): Promise<PullResult> {
  const { dataDir, reservations, log } = context
  const { image, policy, namespace, logins, configHash, onProgress } = pull
  const { engine } = await context.openStore()
  try {
    if (pull.isDryRun) return { digest: await resolveDigest(context, pull, signal) }
    const onPulled = (id: string): void => {
      // The collector must not find the image unreserved while it is being verified.
      void reservations.add(id, undefined, signal)
      recordPulledImage(dataDir, id, log)
    }
    const callbacks = { namespace, loadedImages, onPulled, onProgress, recordEvent: () => {} }
    const { id, architecture } = await ensureImage(
      engine,
      { image, imagePullPolicy: policy },
      logins,
      callbacks,
      signal,
    )
    requireArchitecture([architecture])
    await reservations
      .add(id, configHash && toTemplateKey(namespace, configHash), signal)
      .catch((err: unknown) => log.warn({ err, image }, 'the pulled image will be reported with the next status'))
    return {}
  } catch (error) {
    await call(() => engine.docker.ping())
    return { refusal: errorMessage(error) }
  }
}
