/** Streams a pulled image from the drained machine to another, as the backups restore a loaded one. */
import type { Readable } from 'node:stream'
import { captureOutput } from '../../lib/client/exec.ts'
import { MACHINES, objectPath } from '../../lib/client/resources.ts'
import type { Sockets } from '../../lib/client/websocket.ts'
import { Digest } from '../../lib/domain/agent-api/image-pulls.ts'
import { attachImageSession, IMAGE_LOAD_PATH, LOAD_NAMESPACE, SEND_PULLED } from '../../lib/domain/agent-api/images.ts'
import { toCopyReference } from '../../lib/domain/images/pulled-copies.ts'
import { sessionSource, transferImage } from '../../lib/domain/images/transfer.ts'
import { withDeadline } from '../../lib/time/deadline.ts'

interface ImageCopy {
  readonly namespace: string
  /** As in the pod. */
  readonly image: string
  readonly from: string
  readonly to: string
}

const COPY_TIMEOUT_MS = 3_600_000

/** Rejects if the source refuses, because the namespace has not shown that it may pull the image. */
export function copyPulledImage(client: Sockets, copy: ImageCopy, stop: AbortSignal): Promise<void> {
  const { namespace, image, from, to } = copy
  const sourcePath = (format: string): string =>
    `${sessionPath(from)}?${new URLSearchParams({ [SEND_PULLED]: image, [LOAD_NAMESPACE]: namespace, format })}`
  const consume = async (stdin: Readable, loading: AbortSignal): Promise<void> => {
    const socket = await client.openSocket(sessionPath(to), loading)
    await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, loading))
  }
  return withDeadline(stop, COPY_TIMEOUT_MS, async (signal) => {
    const socket = await client.openSocket(sourcePath('id'), signal)
    const { stdout } = await captureOutput((output) => attachImageSession(socket, output, signal))
    const source = sessionSource(client, sourcePath('gzip'))
    const reference = toCopyReference(namespace, image)
    await transferImage({ id: Digest.parse(stdout), reference, source, consume }, signal)
  })
}

function sessionPath(machine: string): string {
  return `${objectPath(MACHINES, machine)}${IMAGE_LOAD_PATH}`
}
