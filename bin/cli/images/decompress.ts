/** Reads a compressed archive without storing its unpacked form. */
// biome-ignore lint/style/noRestrictedImports: an archive is streamed through its decompressor
import { spawn } from 'node:child_process'
import { pipeline } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { CHUNK_BYTES, type Content } from './content.ts'

/** Starts a pass over the unpacked archive. */
export type Unpack = () => AsyncGenerator<Buffer>

export async function* decompress(
  file: Content,
  compression: string | undefined,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  for await (const chunk of openDecompressor(file.read(), compression)) {
    signal.throwIfAborted()
    yield chunk
  }
}

/** Each read decompresses the archive from its beginning. */
export function sliceUnpacked(unpack: Unpack, start: number, sizeBytes: number): Content {
  const end = start + sizeBytes
  return {
    sizeBytes,
    async *read() {
      let position = 0
      for await (const chunk of unpack()) {
        if (position + chunk.length > start) yield chunk.subarray(Math.max(start - position, 0), end - position)
        position += chunk.length
        if (position >= end) return
      }
    },
    slice: (offset, sliceBytes) => sliceUnpacked(unpack, start + offset, sliceBytes),
  }
}

export function describeDamage(compression: string): string {
  return `the archive's ${compression} data is damaged or truncated`
}

function openDecompressor(chunks: AsyncIterable<Buffer>, compression: string | undefined): AsyncIterable<Buffer> {
  if (compression === undefined) return chunks
  if (compression !== 'gzip') return runDecompressor(compression, chunks)
  return pipeline(chunks, createGunzip({ chunkSize: CHUNK_BYTES }), () => {})
}

async function* runDecompressor(program: string, chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const child = spawn(program, ['-dc'], { stdio: ['pipe', 'pipe', 'ignore'] })
  const outcome = new Promise<Error | number | null>((resolve) => child.on('error', resolve).on('close', resolve))
  // If the input breaks off, the program fails.
  pipeline(chunks, child.stdin, () => {})
  try {
    yield* child.stdout
    const result = await outcome
    if (result instanceof Error) throw new Error(`cannot run ${program}: ${result.message}`, { cause: result })
    if (result !== 0) throw new Error(describeDamage(program))
  } finally {
    child.kill()
  }
}
