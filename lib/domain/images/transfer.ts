/** Streams the archive of a loaded image from a source that is not trusted: a machine, or the backup repository. */

import { PassThrough, Readable, type Writable } from 'node:stream'
import { IMAGE_ARCHIVE, type LoadedImage } from '../../../crds/image/loaded-image.ts'
import { childController } from '../../async/abort.ts'
import { drained } from '../../async/drained.ts'
import { LOADED_IMAGES, objectPath } from '../../client/resources.ts'
import type { Sockets } from '../../client/websocket.ts'
import { readResponseBody } from '../../http/response-body.ts'
import { attachImageSession, type ExportQuery } from '../agent-api/images.ts'
import { computeDigest, MAX_JSON_BYTES, restrictArchive } from './archive.ts'
import { decompressIfGzipped } from './compression.ts'

/** Writes an archive to `output`, without ending it. */
export type ArchiveSource = (output: Writable, signal: AbortSignal) => Promise<unknown>

interface Transfer<T> {
  readonly id: string
  /** The name that loading the archive assigns. Default: none. */
  readonly reference?: string
  /** The number of lowest layers that the consumer already has. */
  readonly omittedCount?: number
  readonly source: ArchiveSource
  /** `signal` also aborts if the source fails, or delivers another image. */
  readonly consume: (archive: Readable, signal: AbortSignal) => Promise<T>
}

export function machineSource(
  client: Sockets,
  machine: string,
  { metadata }: Readonly<LoadedImage>,
  query: ExportQuery = {},
): ArchiveSource {
  const path = `${objectPath(LOADED_IMAGES, metadata.name)}/${IMAGE_ARCHIVE}?${new URLSearchParams({ machine, ...query })}`
  return sessionSource(client, path)
}

/** The output of an agent's session. */
export function sessionSource(client: Sockets, path: string): ArchiveSource {
  return async (output, signal) => {
    const stdout = async (chunk: Buffer): Promise<void> => {
      if (!output.destroyed && !output.write(chunk)) await drained(output)
    }
    await attachImageSession(await client.openSocket(path, signal), { stdout, stderr: async () => {} }, signal)
  }
}

/** The consumer gets a complete archive only if it has the image with this ID; see `restrictArchive`. */
export async function transferImage<T>(transfer: Transfer<T>, signal: AbortSignal): Promise<T> {
  const { id, reference, omittedCount, source, consume } = transfer
  const session = childController(signal)
  // The consumer would report a failure of the archive as a lost connection.
  let archiveError: unknown
  const fail = (error: Error): void => {
    // A reader that stops early destroys its stream with an AbortError.
    if (error.name === 'AbortError') return
    archiveError ??= error
    session.abort(error)
  }
  const received = new PassThrough().on('error', fail)
  const receiving = source(received, session.signal).then(
    () => void received.end(),
    (error: Error) => void received.destroy(error),
  )
  const restricted = restrictArchive(decompressIfGzipped(received), id, reference, omittedCount)
  const archive = Readable.from(restricted, { objectMode: false }).on('error', fail)
  try {
    return await consume(archive, session.signal)
  } catch (error) {
    throw archiveError ?? error
  } finally {
    session.abort()
    received.destroy()
    archive.destroy()
    await receiving
  }
}

/** Rejects unless the machine sends the configuration that has the image's ID. */
export async function fetchConfig(
  client: Sockets,
  machine: string,
  image: Readonly<LoadedImage>,
  signal: AbortSignal,
): Promise<Buffer> {
  const session = childController(signal)
  const received = new PassThrough()
  const source = machineSource(client, machine, image, { format: 'config' })
  try {
    const receiving = source(received, session.signal).then(() => void received.end())
    const [config] = await Promise.all([readResponseBody(received, MAX_JSON_BYTES), receiving])
    if (computeDigest(config) !== image.spec.id) throw new Error("it did not send the image's configuration")
    return config
  } finally {
    session.abort()
    received.destroy()
  }
}
