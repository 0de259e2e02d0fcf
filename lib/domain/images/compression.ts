/** Compresses image archives and layers for the network. */
import { pipeline, Readable } from 'node:stream'
import { promisify } from 'node:util'
import { constants, createGunzip, gzip } from 'node:zlib'
import { detectCompression } from '../../archive/compression.ts'
import { peek } from './tar.ts'

const BLOCK_BYTES = 1024 * 1024
const SAMPLE_COUNT = 8
const SAMPLE_BYTES = 2 * 1024
const MAX_USEFUL_RATIO = 0.9
const OUTPUT_CHUNK_BYTES = 128 * 1024

const gzipAsync = promisify(gzip)

/** Yields a gzip stream with one member per block. The options are an object, because `pipeline` passes one to a stage. */
export async function* compressBlocks(
  chunks: AsyncIterable<Buffer>,
  { threads = 1 }: { readonly threads?: number } = {},
): AsyncGenerator<Buffer> {
  const pending: Promise<Buffer>[] = []
  let block: Buffer[] = []
  let blockBytes = 0
  for await (const chunk of chunks) {
    block.push(chunk)
    blockBytes += chunk.length
    if (blockBytes < BLOCK_BYTES) continue
    pending.push(compressBlock(Buffer.concat(block)))
    if (pending.length >= threads) yield* pending.splice(0, 1)
    block = []
    blockBytes = 0
  }
  yield* [...pending, compressBlock(Buffer.concat(block))]
}

/** Data that is already compressed is only stored, because deflating it is slower than most networks. */
async function compressBlock(block: Buffer): Promise<Buffer> {
  const offsets = Array.from({ length: SAMPLE_COUNT }, (_, index) => Math.floor((block.length * index) / SAMPLE_COUNT))
  const sample = Buffer.concat(offsets.map((offset) => block.subarray(offset, offset + SAMPLE_BYTES)))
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
