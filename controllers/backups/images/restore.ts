/** Streams an image from the repository to one machine, from which the others copy it. */
import type { Readable } from 'node:stream'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { captureOutput } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath } from '../../../lib/client/resources.ts'
import {
  attachImageSession,
  IMAGE_LOAD_PATH,
  RECORDED_LOAD,
  RESEND_ARCHIVE,
} from '../../../lib/domain/agent-api/images.ts'
import { canSendImage } from '../../../lib/domain/images/holders.ts'
import { type ArchiveSource, transferImage } from '../../../lib/domain/images/transfer.ts'
import { IMAGE_FILE } from '../../../lib/domain/restic/images.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../repository/context.ts'
import { readSnapshotID } from './plan.ts'

const CONFIRMATION_TIMEOUT_MS = 30_000
const POLL_MS = 100

/** Takes no lock, so it works on a read-only repository. The ID also covers the label that names the image's owner. */
export async function restoreImage(image: Readonly<LoadedImage>, machine: string, session: Session): Promise<void> {
  const { client, machines, repository, cacheDir, log, signal } = session
  const { id, reference } = image.spec
  const args = ['dump', '--no-lock', readSnapshotID(image) ?? '', `/${IMAGE_FILE}`]
  const source: ArchiveSource = (output, reading) => restic(repository, args, { cacheDir, output, signal: reading })
  const consume = async (stdin: Readable, loading: AbortSignal): Promise<void> => {
    const path = `${objectPath(MACHINES, machine)}${IMAGE_LOAD_PATH}?${RECORDED_LOAD}=true`
    const socket = await client.openSocket(path, loading)
    await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, loading))
  }
  const send = (): Promise<void> => transferImage({ id, reference, source, consume }, signal)
  await send().catch((error: unknown) => {
    if (errorMessage(error).includes(RESEND_ARCHIVE)) return send()
    throw error
  })
  await waitFor(() => machines.list().find((candidate) => canSendImage(candidate, id)), {
    what: "the machine to confirm the image's ID",
    timeoutMs: scaledTimeout(CONFIRMATION_TIMEOUT_MS),
    everyMs: POLL_MS,
    signal,
  })
  log.info({ image: reference, machine }, 'restored a loaded image')
}
