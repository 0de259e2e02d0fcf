/**
 * Streams a list as JSON lines, over a connection or through a file. The last line marks the end or reports an error,
 * so that a truncated list is never taken for a complete one.
 */
import type { Duplex, Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import { errorMessage } from '../../../lib/util/errors.ts'

export type Batches<T> = AsyncIterable<readonly T[]>
type Line<T> = { readonly item: T } | { readonly error: string } | { readonly end: true }

const MAX_LINE_BYTES = 128 * 1024
/** Hashing one file can take hours, so the sender writes empty lines meanwhile. */
const HEARTBEAT_MS = 5_000
const SILENCE_TIMEOUT_MS = 120_000

export async function* encodeListing<T>(batches: Batches<T>): AsyncGenerator<string> {
  for await (const batch of batches) yield batch.map((item) => encodeLine({ item })).join('')
  yield encodeLine({ end: true })
}

/** Closes `stream`. Throws if the list is incomplete. */
export async function* decodeListing<T>(stream: Readable): AsyncGenerator<T[]> {
  const onTooLong = (): never => {
    throw new Error('the file list has a line that is too long')
  }
  for await (const texts of lineBatches(stream, MAX_LINE_BYTES, onTooLong)) {
    const lines = texts.filter(Boolean).map((text) => JSON.parse(text) as Line<T>)
    yield lines.flatMap((line) => ('item' in line ? [line.item] : []))
    const last = lines.at(-1)
    if (last && 'error' in last) throw new Error(last.error)
    if (last && 'end' in last) return
  }
  throw new Error('the file list is incomplete')
}

/** Never rejects: an error becomes the last line. Leaves `stream` open. */
export async function writeListing<T>(stream: Writable, batches: Batches<T>): Promise<void> {
  try {
    await pipeline(encodeListing(batches), stream, { end: false })
  } catch (error) {
    stream.write(encodeLine({ error: errorMessage(error) }))
  }
}

/** Leaves it to the receiver to close the connection, because a relay drops buffered data when one side closes. */
export async function sendListing<T>(socket: Duplex, list: (signal: AbortSignal) => Batches<T>): Promise<void> {
  const closed = new AbortController()
  socket.once('close', () => closed.abort())
  socket.once('end', () => socket.destroy()).resume()
  const heartbeat = setInterval(() => socket.write('\n'), HEARTBEAT_MS)
  await writeListing(socket, list(closed.signal))
  clearInterval(heartbeat)
}

export async function* receiveListing<T>(socket: Duplex, signal: AbortSignal): AsyncGenerator<T[]> {
  const silence = setTimeout(() => socket.destroy(new Error('the source has stopped responding')), SILENCE_TIMEOUT_MS)
  const cancel = (): void => void socket.destroy()
  signal.addEventListener('abort', cancel)
  try {
    signal.throwIfAborted()
    for await (const batch of decodeListing<T>(socket)) {
      silence.refresh()
      yield batch
    }
  } catch (cause) {
    throw new Error(`cannot read the source: ${errorMessage(cause)}`, { cause })
  } finally {
    clearTimeout(silence)
    signal.removeEventListener('abort', cancel)
    socket.destroy()
  }
}

export async function* flatten<T>(batches: Batches<T>): AsyncGenerator<T> {
  for await (const batch of batches) yield* batch
}

function encodeLine(line: Line<unknown>): string {
  return `${JSON.stringify(line)}\n`
}
