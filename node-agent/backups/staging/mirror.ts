/**
 * Keeps a copy of a large file up to date by writing only the blocks that have changed. A fingerprint of each block
 * stays in memory, so an update reads the file once, never reads the copy, and does not depend on timestamps.
 */
import { createCipheriv, generateKeySync } from 'node:crypto'
import { constants, type FileHandle, open } from 'node:fs/promises'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { anonymousPath } from './clones.ts'
import { type Entry, resolveEntry } from './listing.ts'

const BLOCK_BYTES = 128 * 1024
const READ_BYTES = 8 * BLOCK_BYTES
const FINGERPRINT_BYTES = 16
const NONCE = Buffer.alloc(12)
/** Linux; Node.js does not export it. */
const O_PATH = 0o10_000_000

/** cp is faster for small files, and for mostly sparse ones, whose holes it skips. */
export function isWorthMirroring({ size, allocatedBytes }: Entry): boolean {
  return size >= READ_BYTES && allocatedBytes >= size / 2
}

/**
 * Returns undefined unless the path still leads to the listed file. A running application can replace any part of it
 * with a symbolic link to the host's files, or with a FIFO or a device, which must not even be opened.
 */
export async function openListedFile(
  root: string,
  device: bigint,
  file: Pick<Entry, 'path' | 'inode'>,
): Promise<FileHandle | undefined> {
  const path = resolveEntry(root, file.path)
  await using found = await open(path, O_PATH | constants.O_NOFOLLOW).catch(ignoreErrno('ENOENT', 'ENOTDIR', 'ELOOP'))
  if (found === undefined) return undefined
  const stats = await found.stat({ bigint: true })
  const isListed = stats.isFile() && stats.dev === device && String(stats.ino) === file.inode
  return isListed ? await open(anonymousPath(found)) : undefined
}

export class Mirror {
  readonly path: string
  readonly #key = generateKeySync('aes', { length: 256 })
  readonly #holeFingerprint = this.#fingerprint(Buffer.alloc(BLOCK_BYTES))
  #fingerprints = Buffer.alloc(0)
  #size = 0

  constructor(path: string) {
    this.path = path
  }

  get size(): number {
    return this.#size
  }

  /**
   * Makes the copy equal to the first `size` bytes of `source`, unless that changes meanwhile. Returns the number of
   * bytes written. After an error, the mirror must not be used.
   */
  async update(source: FileHandle, size: number, signal: AbortSignal): Promise<number> {
    await using copy = await open(this.path, constants.O_WRONLY | constants.O_CREAT, 0o600)
    await this.#resize(copy, size)
    const buffer = Buffer.allocUnsafe(READ_BYTES)
    let writtenBytes = 0
    for (let position = 0; position < size; position += READ_BYTES) {
      signal.throwIfAborted()
      const chunk = buffer.subarray(0, size - position)
      await readPadded(source, chunk, position)
      for (let offset = 0; offset < chunk.length; offset += BLOCK_BYTES) {
        const block = chunk.subarray(offset, offset + BLOCK_BYTES)
        if (!this.#record(block, position + offset)) continue
        const { bytesWritten } = await copy.write(block, 0, block.length, position + offset)
        if (bytesWritten < block.length) throw new Error(`there is no room for ${this.path}`)
        writtenBytes += bytesWritten
      }
    }
    return writtenBytes
  }

  /** Keeps the whole blocks that both sizes have. The rest of the copy becomes a hole. */
  async #resize(copy: FileHandle, size: number): Promise<void> {
    if (size === this.#size) return
    const keptBlocks = Math.floor(Math.min(size, this.#size) / BLOCK_BYTES)
    await copy.truncate(keptBlocks * BLOCK_BYTES)
    await copy.truncate(size)
    const fingerprints = Buffer.alloc(Math.ceil(size / BLOCK_BYTES) * FINGERPRINT_BYTES, this.#holeFingerprint)
    this.#fingerprints.copy(fingerprints, 0, 0, keptBlocks * FINGERPRINT_BYTES)
    this.#fingerprints = fingerprints
    this.#size = size
  }

  /** Stores the block's fingerprint, and returns true if it has changed. */
  #record(block: Buffer, position: number): boolean {
    const start = (position / BLOCK_BYTES) * FINGERPRINT_BYTES
    const fingerprint = this.#fingerprint(block)
    const hasChanged = fingerprint.compare(this.#fingerprints, start, start + FINGERPRINT_BYTES) !== 0
    fingerprint.copy(this.#fingerprints, start)
    return hasChanged
  }

  /**
   * GMAC, which is much faster than SHA-256. Two blocks collide with a probability below 2^-114, even if they were
   * chosen to. The fixed nonce is safe only because no fingerprint leaves this object.
   */
  #fingerprint(block: Buffer): Buffer {
    const cipher = createCipheriv('aes-256-gcm', this.#key, NONCE)
    cipher.setAAD(block).final()
    return cipher.getAuthTag()
  }
}

/** Fills `buffer`, with zeros beyond the end of a file that the running application has truncated. */
async function readPadded(file: FileHandle, buffer: Buffer, position: number): Promise<void> {
  let filled = 0
  while (filled < buffer.length) {
    const { bytesRead } = await file.read(buffer, filled, buffer.length - filled, position + filled)
    if (bytesRead === 0) break
    filled += bytesRead
  }
  buffer.fill(0, filled)
}
