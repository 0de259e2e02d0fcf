/** Streams the archive of a loaded image from a source that is not trusted: a machine, or the backup repository. */
import { PassThrough, Readable, type Writable } from 'node:stream'
import { IMAGE_ARCHIVE, type LoadedImage } from '../../crds/image/loaded-image.ts'
import { attachImageSession } from '../agent-api/images.ts'
import { childController } from '../async/abort.ts'
import { drained } from '../async/drained.ts'
import { LOADED_IMAGES, objectPath } from '../client/resources.ts'
import type { Sockets } from '../client/websocket.ts'
import { restrictArchive } from './archive.ts'

/** Writes an archive to `output`, without ending it. */
export type ArchiveSource = (output: Writable, signal: AbortSignal) => Promise<unknown>

interface Transfer<T> {
  readonly id: string
  /** The name that loading the archive assigns. Default: none. */
  readonly reference?: string
  readonly source: ArchiveSource
  /** `signal` also aborts if the source fails, or delivers another image. */
  readonly consume: (archive: Readable, signal: AbortSignal) => Promise<T>
}

export function machineSource(client: Sockets, machine: string, { metadata }: Readonly<LoadedImage>): ArchiveSource {
  const path = `${objectPath(LOADED_IMAGES, metadata.name)}/${IMAGE_ARCHIVE}?${new URLSearchParams({ machine })}`
  return async (output, signal) => {
    const stdout = async (chunk: Buffer): Promise<void> => {
      if (!output.destroyed && !output.write(chunk)) await drained(output)
    }
    await attachImageSession(await client.openSocket(path, signal), { stdout, stderr: async () => {} }, signal)
  }
}

/** The consumer gets a complete archive only if it has the image with this ID; see `restrictArchive`. */
export async function transferImage<T>(transfer: Transfer<T>, signal: AbortSignal): Promise<T> {
  const { id, reference, source, consume } = transfer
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
  const archive = Readable.from(restrictArchive(received, id, reference), { objectMode: false }).on('error', fail)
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
