/** Fast gzip: as in pigz, the chunks are compressed on several cores, and joined into a single stream. */
import { promisify } from 'node:util'
import { constants, crc32, deflateRaw } from 'node:zlib'

const deflate = promisify(deflateRaw)
const HEADER = Buffer.from('1f8b08000000000000ff', 'hex')
const EMPTY_FINAL_BLOCK = Buffer.from('0300', 'hex')
/** The size of Node.js's thread pool. */
const CONCURRENCY = 4
const SAMPLE_COUNT = 4
const SAMPLE_BYTES = 2048
const INCOMPRESSIBLE_RATIO = 0.97

/** Each chunk is compressed on its own, so they should have 100 KiB or more. */
export async function* gzipChunks(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const pending: Promise<Buffer>[] = []
  let checksum = 0
  let sizeBytes = 0
  yield HEADER
  for await (const chunk of chunks) {
    checksum = crc32(chunk, checksum)
    sizeBytes += chunk.length
    pending.push(deflateChunk(chunk))
    if (pending.length > CONCURRENCY) yield* pending.splice(0, 1)
  }
  yield* pending
  const trailer = Buffer.alloc(8)
  trailer.writeUInt32LE(checksum)
  trailer.writeUInt32LE(sizeBytes % 2 ** 32, 4)
  yield Buffer.concat([EMPTY_FINAL_BLOCK, trailer])
}

/** Deflate is slowest on files that are compressed already, so a sample decides whether the chunk is only stored. */
async function deflateChunk(chunk: Buffer): Promise<Buffer> {
  const offsets = Array.from({ length: SAMPLE_COUNT }, (_, index) => Math.floor((chunk.length * index) / SAMPLE_COUNT))
  const sample = Buffer.concat(offsets.map((offset) => chunk.subarray(offset, offset + SAMPLE_BYTES)))
  const ratio = (await deflate(sample, { level: constants.Z_BEST_SPEED })).length / sample.length
  const level = ratio > INCOMPRESSIBLE_RATIO ? constants.Z_NO_COMPRESSION : constants.Z_BEST_SPEED
  return deflate(chunk, { level, finishFlush: constants.Z_SYNC_FLUSH, chunkSize: chunk.length + SAMPLE_BYTES })
}
