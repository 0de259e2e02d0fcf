/** Pulls the images of the containers that move with a claim, so that a missing one fails the move before they stop. */
import { addAbortSignal } from 'node:stream'
import { json } from 'node:stream/consumers'
import { TRANSFER_STREAM, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { AuthorizedPull } from '../../lib/domain/agent-api/image-pulls.ts'
import { IMAGES_CONTENT } from '../../lib/domain/agent-api/move-source.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { retryStep, type Work } from './work.ts'

const LIST_TIMEOUT_MS = 30_000
const REMEDY = 'make the image available, or stop the service to move only its data'

export async function pullImages(work: Work): Promise<void> {
  const { loadedImages, signal } = work
  // A server of release 0.4.0 refuses the request.
  const pulls = await retryStep(work, () => listPulls(work)).catch(ignoreApiError(400))
  for (const pull of pulls ?? []) {
    const { refusal } = await loadedImages.pull({ ...pull, isDryRun: false, onProgress: () => {} }, signal)
    if (refusal !== undefined) throw new Error(`cannot pull ${pull.image}: ${refusal}; ${REMEDY}`)
  }
}

function listPulls(work: Work): Promise<AuthorizedPull[]> {
  const { name, namespace = '' } = work.transfer.metadata
  const query = { content: IMAGES_CONTENT }
  return withDeadline(work.signal, scaledTimeout(LIST_TIMEOUT_MS), async (signal) => {
    const stream = await work.client.upgrade(VolumeTransfer, name, { ...TRANSFER_STREAM, namespace, query, signal })
    return (await json(addAbortSignal(signal, stream))) as AuthorizedPull[]
  })
}
