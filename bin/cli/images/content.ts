/** Archives and layers on this host's disk. */
import { randomUUID } from 'node:crypto'
import { type FileHandle, open, unlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { detectCompression } from '../../../lib/archive/compression.ts'
import { errorMessage } from '../../../lib/util/errors.ts'

export interface Content {
  readonly sizeBytes: number
  /** Several reads may be in progress. */
  read(): AsyncGenerator<Buffer>
  slice(offset: number, sizeBytes: number): Content
}

/** Its contents can be read until it is disposed. */
export interface Spool extends AsyncDisposable {
  /** Copies the data to a file that has no name, so that nothing is left behind however the command ends. */
  add(chunks: AsyncIterable<Buffer>): Promise<Content>
  open(path: string): Promise<Content>
}

/** The temporary directory is full or not writable. */
export class SpoolError extends Error {}

export const CHUNK_BYTES = 256 * 1024
const MAGIC_BYTES = 6
/** Unlike /tmp, it is not in memory. */
const SPOOL_DIRECTORY = '/var/tmp'

export function createSpool(env: NodeJS.ProcessEnv, signal: AbortSignal): Spool {
  const directory = env.TMPDIR || SPOOL_DIRECTORY
  const handles: FileHandle[] = []

  async function add(chunks: AsyncIterable<Buffer>): Promise<Content> {
    signal.throwIfAborted()
    const stream = chunks instanceof Readable ? chunks : Readable.from(chunks, { objectMode: false })
    const path = join(directory, `flotilla-image-${randomUUID()}`)
    const stop = (): void => void stream.destroy(signal.reason)
    signal.addEventListener('abort', stop)
    // Reading reports an error that comes while the file is being opened.
    stream.on('error', () => {})
    let handle: FileHandle | undefined
    try {
      handle = await open(path, 'wx+', 0o600)
      handles.push(handle)
      await unlink(path)
      await writeFile(handle, stream)
      return toContent(handle, 0, (await handle.stat()).size)
    } catch (error) {
      stream.destroy()
      await handle?.close()
      // A quota has another error code than a full disk.
      if (handle && (error as NodeJS.ErrnoException).syscall !== 'write') throw error
      throw new SpoolError(
        `cannot store the archive in ${directory}: ${errorMessage(error)}; set TMPDIR to another directory`,
      )
    } finally {
      signal.removeEventListener('abort', stop)
    }
  }

  return {
    add,
    async open(path) {
      const handle = await open(path)
      handles.push(handle)
      const stats = await handle.stat()
      if (stats.isDirectory())
        throw new Error(`${path} is a directory; create an archive with "docker save IMAGE -o FILE.tar"`)
      // A pipe, as in `<(docker save web)`, can be read only once.
      return stats.isFile() ? toContent(handle, 0, stats.size) : add(handle.createReadStream())
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(handles.map((handle) => handle.close()))
    },
  }
}

/** The program that has compressed the content, if any. */
export async function readCompression(content: Content): Promise<string | undefined> {
  return detectCompression(await buffer(content.slice(0, Math.min(MAGIC_BYTES, content.sizeBytes)).read()))
}

function toContent(handle: FileHandle, start: number, sizeBytes: number): Content {
  return {
    sizeBytes,
    async *read() {
      for (let offset = 0; offset < sizeBytes; ) {
        const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, sizeBytes - offset))
        const { bytesRead } = await handle.read(chunk, 0, chunk.length, start + offset)
        if (bytesRead === 0) throw new Error('the archive was truncated while it was being read')
        offset += bytesRead
        yield chunk.subarray(0, bytesRead)
      }
    },
    slice: (offset, sliceBytes) => toContent(handle, start + offset, sliceBytes),
  }
}
