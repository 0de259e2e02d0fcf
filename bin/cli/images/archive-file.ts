/** An image archive on this host, which is read once to check it and once for each machine. */
import { randomUUID } from 'node:crypto'
import { type FileHandle, open, unlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'

export interface ArchiveFile extends AsyncDisposable {
  readonly sizeBytes: number
  /** Several reads may be in progress. */
  read(): AsyncGenerator<Buffer>
}

const CHUNK_BYTES = 256 * 1024
/** Unlike /tmp, it is not in memory. */
const SPOOL_DIRECTORY = '/var/tmp'

export async function openArchiveFile(session: Session, path: string): Promise<ArchiveFile> {
  const handle = await open(path)
  const stats = await handle.stat()
  if (stats.isFile()) return toArchiveFile(handle, stats.size)
  // A pipe, as in `<(docker save web)`, can be read only once.
  if (!stats.isDirectory()) return spoolArchive(session, handle.createReadStream())
  await handle.close()
  throw new Error(`${path} is a directory; create an archive with "docker save IMAGE -o FILE.tar"`)
}

/** Copies the stream to a file that has no name, so that nothing is left behind however the command ends. */
export async function spoolArchive({ io, signal }: Session, stream: Readable): Promise<ArchiveFile> {
  const directory = io.env.TMPDIR || SPOOL_DIRECTORY
  const path = join(directory, `flotilla-image-${randomUUID()}`)
  const stop = (): void => void stream.destroy(signal.reason)
  signal.addEventListener('abort', stop)
  // Reading reports an error that comes while the file is being opened.
  stream.on('error', () => {})
  let handle: FileHandle | undefined
  try {
    handle = await open(path, 'wx+', 0o600)
    await unlink(path)
    await writeFile(handle, stream)
    return toArchiveFile(handle, (await handle.stat()).size)
  } catch (error) {
    stream.destroy()
    await handle?.close()
    if (handle && (error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
    throw new Error(`cannot store the archive in ${directory}: ${errorMessage(error)}; set TMPDIR to another directory`)
  } finally {
    signal.removeEventListener('abort', stop)
  }
}

function toArchiveFile(handle: FileHandle, sizeBytes: number): ArchiveFile {
  return {
    sizeBytes,
    async *read() {
      for (let position = 0; ; ) {
        const { buffer, bytesRead } = await handle.read(Buffer.allocUnsafe(CHUNK_BYTES), 0, CHUNK_BYTES, position)
        if (bytesRead === 0) return
        position += bytesRead
        yield buffer.subarray(0, bytesRead)
      }
    },
    [Symbol.asyncDispose]: () => handle.close(),
  }
}
