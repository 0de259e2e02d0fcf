/** Recognizes an archive by its first bytes, so that the wrong input fails before anything is created. Pure. */
import { constants, gunzipSync } from 'node:zlib'
import { detectCompression } from '../../../../lib/archive/compression.ts'
import { CONSISTENT_RECORD } from '../../../../lib/archive/volume-archive.ts'

export interface Format {
  readonly isGzipped: boolean
  /** Whether `flotilla volume export` has written it, with the files of one instant. */
  readonly isConsistentExport: boolean
}

/** Enough for the first two blocks of an archive, also if it is compressed. */
export const HEAD_BYTES = 4_096

const BLOCK_BYTES = 512
const CHECKSUM = { start: 148, end: 156 }
const TYPE_OFFSET = 156
const GLOBAL_HEADER_TYPE = 'g'

/** `head` has at least `HEAD_BYTES`, or the whole input. Throws if it is not the start of a tar archive. */
export function detectFormat(head: Buffer, label: string): Format {
  if (head.length === 0) throw new Error(`${label} is empty; check the command that should have written the archive`)
  const decompressor = detectCompression(head)
  const isGzipped = decompressor === 'gzip'
  const blocks = isGzipped ? decompress(head.subarray(0, HEAD_BYTES), label) : head
  const header = blocks.subarray(0, BLOCK_BYTES)
  if (hasValidChecksum(header)) {
    const isGlobalHeader = String.fromCharCode(header[TYPE_OFFSET] ?? 0) === GLOBAL_HEADER_TYPE
    const records = blocks.subarray(BLOCK_BYTES, 2 * BLOCK_BYTES)
    return { isGzipped, isConsistentExport: isGlobalHeader && records.includes(CONSISTENT_RECORD) }
  }
  if (header.length === BLOCK_BYTES && header.every((byte) => byte === 0)) throw new Error(`${label} has no files`)
  if (decompressor && !isGzipped)
    throw new Error(`${label} is compressed with ${decompressor}; pipe it through "${decompressor} -dc", with --from -`)
  const problem = header.length < BLOCK_BYTES ? 'is truncated or not a tar archive' : 'is not a tar archive'
  throw new Error(`${label} ${problem}; import a directory, or the output of "tar -C DIRECTORY -c ."`)
}

function decompress(head: Buffer, label: string): Buffer {
  try {
    return gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH })
  } catch (cause) {
    throw new Error(`${label} is a damaged gzip file; create it again`, { cause })
  }
}

/** The checksum is the sum of the header's bytes, with spaces in place of itself. */
function hasValidChecksum(header: Buffer): boolean {
  if (header.length < BLOCK_BYTES) return false
  const stored = Number.parseInt(header.toString('latin1', CHECKSUM.start, CHECKSUM.end), 8)
  const summed = Buffer.from(header).fill(' ', CHECKSUM.start, CHECKSUM.end)
  return stored === summed.reduce((sum, byte) => sum + byte, 0)
}
