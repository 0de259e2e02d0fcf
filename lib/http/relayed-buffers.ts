/**
 * Frees the buffers of bulk streams cheaply. Relaying allocates almost nothing on the heap, so V8 does not collect its
 * young generation. The buffers count toward the old generation's limit instead, and cause a full collection every few
 * megabytes, which costs several times as much as the copying.
 */
import type { Readable } from 'node:stream'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

type Collect = (options: { readonly type: 'minor' }) => void

const COLLECT_EVERY_BYTES = 2 * 1024 ** 2

let collect: Collect | undefined
let uncollectedBytes = 0

/** Call this when the stream is piped, because it starts the flow of data. */
export function collectRelayedBuffers(stream: Readable): void {
  stream.on('data', (chunk: Buffer) => countRelayedBytes(chunk.length))
}

/** For code that relays the chunks itself. */
export function countRelayedBytes(bytes: number): void {
  uncollectedBytes += bytes
  if (uncollectedBytes < COLLECT_EVERY_BYTES) return
  uncollectedBytes = 0
  collect ??= exposeCollector()
  collect({ type: 'minor' })
}

function exposeCollector(): Collect {
  setFlagsFromString('--expose-gc')
  return runInNewContext('gc')
}
