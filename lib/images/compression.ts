/** Compresses an image archive on its way between machines. */
import { pipeline, Readable } from 'node:stream'
import { promisify } from 'node:util'
import { constants, createGunzip, gzip } from 'node:zlib'
import { detectCompression } from '../archive/compression.ts'
import { peek } from './tar.ts'

const BLOCK_BYTES = 1024 * 1024
const SAMPLE_BYTES = 16 * 1024
const MAX_USEFUL_RATIO = 0.9
const OUTPUT_CHUNK_BYTES = 128 * 1024

const gzipAsync = promisify(gzip)

/** Yields a gzip stream with one member per block. */
export async function* compressBlocks(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let block: Buffer[] = []
  let blockBytes = 0
  for await (const chunk of chunks) {
    block.push(chunk)
    blockBytes += chunk.length
    if (blockBytes < BLOCK_BYTES) continue
    yield await compressBlock(Buffer.concat(block))
    block = []
    blockBytes = 0
  }
  yield await compressBlock(Buffer.concat(block))
}

/** Data that is already compressed is only stored, because deflating it is slower than most networks. */
async function compressBlock(block: Buffer): Promise<Buffer> {
  const sample = block.subarray(-SAMPLE_BYTES)
  const trial = await gzipAsync(sample, { level: constants.Z_BEST_SPEED })
  const level = trial.length < sample.length * MAX_USEFUL_RATIO ? constants.Z_BEST_SPEED : constants.Z_NO_COMPRESSION
  return gzipAsync(block, { level, chunkSize: OUTPUT_CHUNK_BYTES })
}

export async function* decompressIfGzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const { head, content } = await peek(chunks)
  if (detectCompression(head) !== 'gzip') return yield* content
  const gunzip = createGunzip({ chunkSize: OUTPUT_CHUNK_BYTES })
  yield* pipeline(Readable.from(content, { objectMode: false }), gunzip, () => {})
}
