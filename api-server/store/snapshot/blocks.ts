/**
 * The framing of a backup, read and written as a stream:
 *
 *     magic "flotilla-backup\n" · version u32 · length of the header u32 · header (JSON)
 *     for each block: length u32, its highest bit set in the last one · bytes, at most 1 MiB · seal
 *     sha256 of everything before, 32 bytes
 *
 * All integers are big-endian. The final digest detects corruption without a key. The seals detect it per block while
 * streaming, and authenticate an encrypted file.
 */
import { createCipheriv, createDecipheriv, createHash, type Hash, scrypt } from 'node:crypto'

/** Precedes the blocks and is never encrypted. */
export interface Header {
  /** The store's revision, in decimal. */
  readonly revision: string
  readonly keys: number
  /** Files that come after the keys. */
  readonly files: number
  /** Milliseconds since 1970. */
  readonly takenAtMs: number
  /** Name of the source store. */
  readonly store?: string
  /** The backup contains the Secret encryption keys. */
  readonly secretKeys?: boolean
  /** The key derivation salt in hex; absent if the file is not encrypted. */
  readonly salt?: string
}

const MAGIC = Buffer.from('flotilla-backup\n')
/** Version 2 has encrypted Secrets, which older releases would misread and therefore reject. */
const VERSION = 2
const PLAIN_VERSION = 1
const MAX_HEADER_BYTES = 64 * 1024
const BLOCK_BYTES = 1024 * 1024
const LAST = 0x8000_0000
const DIGEST_BYTES = 32

function headOf(header: Header): Buffer {
  const text = Buffer.from(JSON.stringify(header))
  const numbers = Buffer.alloc(8)
  numbers.writeUInt32BE(header.secretKeys ? VERSION : PLAIN_VERSION)
  numbers.writeUInt32BE(text.length, 4)
  return Buffer.concat([MAGIC, numbers, text])
}

async function sealOf(head: Buffer, { salt }: Header, secret: Uint8Array | undefined): Promise<BlockAuthenticator> {
  if (salt === undefined) return createChecksumSeal(head)
  if (secret === undefined) throw new KeyRequiredError('the backup is encrypted: a key is needed to read it')
  return createEncryptionSeal(head, secret, Buffer.from(salt, 'hex'))
}

/** Encodes `parts` as a backup file. `secret` must be set exactly if the header has a salt. */
export async function* encodeBlocks(
  header: Header,
  parts: AsyncIterable<Uint8Array>,
  secret?: Uint8Array,
): AsyncGenerator<Buffer> {
  const hash = createHash('sha256')
  const hashed = (bytes: Buffer): Buffer => {
    hash.update(bytes)
    return bytes
  }
  const head = headOf(header)
  const seal = await sealOf(head, header, secret)
  yield hashed(head)
  let index = 0
  for await (const { bytes, isLast } of blocksOf(parts)) yield hashed(blockOf(seal, index++, isLast, bytes))
  yield hash.digest()
}

function blockOf(seal: BlockAuthenticator, index: number, isLast: boolean, plain: Buffer): Buffer {
  const closed = seal.close({ index, isLast }, plain)
  const length = Buffer.alloc(4)
  length.writeUInt32BE(isLast ? LAST + plain.length : plain.length)
  return Buffer.concat([length, closed.bytes, closed.seal])
}

/** Cuts a stream of parts into blocks of one size; the last one is shorter, perhaps empty. */
async function* blocksOf(
  parts: AsyncIterable<Uint8Array>,
): AsyncGenerator<{ readonly bytes: Buffer; readonly isLast: boolean }> {
  let waiting: Uint8Array[] = []
  let size = 0
  for await (const part of parts) {
    waiting.push(part)
    size += part.byteLength
    if (size < BLOCK_BYTES) continue
    const all = Buffer.concat(waiting, size)
    let at = 0
    for (; size - at >= BLOCK_BYTES; at += BLOCK_BYTES)
      yield { bytes: all.subarray(at, at + BLOCK_BYTES), isLast: false }
    waiting = at < size ? [all.subarray(at)] : []
    size -= at
  }
  yield { bytes: Buffer.concat(waiting, size), isLast: true }
}

/** Reads the header. The file is verified only once `blocks` has been read to the end. */
export async function decodeBlocks(
  chunks: AsyncIterable<Uint8Array>,
  secret?: Uint8Array,
): Promise<{ readonly header: Header; readonly blocks: AsyncGenerator<Buffer> }> {
  const hash = createHash('sha256')
  const cursor = new Cursor(chunks, hash)
  const { head, header } = await readHead(cursor)
  const seal = await sealOf(head, header, secret)
  async function* blocks(): AsyncGenerator<Buffer> {
    for (let index = 0, isLast = false; !isLast; index++) {
      const length = (await cursor.take(4)).readUInt32BE()
      isLast = length >= LAST
      yield await readBlock(cursor, seal, { index, isLast }, length % LAST, header)
    }
    const expected = hash.digest()
    if (!(await cursor.takeUnhashed(DIGEST_BYTES)).equals(expected))
      throw corruptBackupError('its checksum does not match')
    await cursor.end()
  }
  return { header, blocks: blocks() }
}

function corruptBackupError(why: string): SnapshotError {
  return new SnapshotError(`the backup is damaged: ${why}`)
}

function notABackupError(): SnapshotError {
  return new SnapshotError('the file is not a backup made by Flotilla, or its beginning is damaged')
}

async function readBlock(
  cursor: Cursor,
  seal: BlockAuthenticator,
  place: { readonly index: number; readonly isLast: boolean },
  length: number,
  { salt }: Header,
): Promise<Buffer> {
  if (length > BLOCK_BYTES) throw corruptBackupError(`block ${place.index} has an impossible length`)
  const bytes = await cursor.take(length)
  const plain = seal.open(place, bytes, await cursor.take(seal.sealBytes))
  if (plain !== undefined) return plain
  if (salt !== undefined) throw new WrongKeyError('the key is not the one that the backup was encrypted with')
  throw corruptBackupError(`the checksum of block ${place.index} does not match`)
}

async function readHead(cursor: Cursor): Promise<{ readonly head: Buffer; readonly header: Header }> {
  const magic = await cursor.take(MAGIC.length)
  if (!magic.equals(MAGIC)) throw notABackupError()
  const numbers = await cursor.take(8)
  const version = numbers.readUInt32BE()
  const length = numbers.readUInt32BE(4)
  if (version !== VERSION && version !== PLAIN_VERSION)
    throw new SnapshotError(
      `the backup has format ${version}, this program reads up to ${VERSION}: use a newer Flotilla`,
    )
  if (length > MAX_HEADER_BYTES) throw corruptBackupError('its header has an impossible length')
  const text = await cursor.take(length)
  return { head: Buffer.concat([magic, numbers, text]), header: parseHeader(text.toString()) }
}

function parseHeader(text: string): Header {
  try {
    const header = JSON.parse(text) as Header
    BigInt(header.revision)
    if ([header.keys, header.files, header.takenAtMs].every(Number.isSafeInteger)) return header
  } catch {
    // Reported below.
  }
  throw corruptBackupError('its header cannot be read')
}

/** Verifies the digest of a whole file, which needs no key. */
export async function checkDigest(chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const hash = createHash('sha256')
  let tail: Buffer = Buffer.alloc(0)
  let isFirst = true
  for await (const chunk of chunks) {
    if (isFirst && !MAGIC.equals(chunk.subarray(0, MAGIC.length))) throw notABackupError()
    isFirst = false
    const all = Buffer.concat([tail, chunk])
    const keep = Math.max(0, all.length - DIGEST_BYTES)
    hash.update(all.subarray(0, keep))
    tail = all.subarray(keep)
  }
  if (tail.length < DIGEST_BYTES) throw new SnapshotError('the backup is truncated')
  if (!hash.digest().equals(tail))
    throw corruptBackupError('its checksum does not match, so it was modified or truncated; use another backup')
}

/**
 * Authenticates a block: with SHA-256 in a plain file, with the AES-256-GCM tag in an encrypted one. Both cover the
 * header, the block's index and the last-block flag, so blocks cannot be changed, reordered, omitted or copied from
 * another file. The key is unique to the file (scrypt with a random salt), so the index can serve as the nonce.
 */
interface BlockAuthenticator {
  readonly sealBytes: number
  close(place: BlockPosition, plain: Uint8Array): { readonly bytes: Buffer; readonly seal: Buffer }
  /** Undefined if verification fails. */
  open(place: BlockPosition, bytes: Buffer, seal: Buffer): Buffer | undefined
}

interface BlockPosition {
  readonly index: number
  readonly isLast: boolean
}

/** 32 MiB and about 0.1 s per derivation, to slow down dictionary attacks. */
const SCRYPT = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 }
const KEY_BYTES = 32
const TAG_BYTES = 16
const CIPHER = 'aes-256-gcm'

function encodePosition({ index, isLast }: BlockPosition): Buffer {
  const bytes = Buffer.alloc(5)
  bytes.writeUInt32BE(index)
  bytes[4] = isLast ? 1 : 0
  return bytes
}

function createChecksumSeal(header: Uint8Array): BlockAuthenticator {
  const sealOf = (place: BlockPosition, bytes: Uint8Array) =>
    createHash('sha256').update(header).update(encodePosition(place)).update(bytes).digest()
  return {
    sealBytes: 32,
    close: (place, plain) => ({ bytes: Buffer.from(plain), seal: sealOf(place, plain) }),
    open: (place, bytes, seal) => (sealOf(place, bytes).equals(seal) ? bytes : undefined),
  }
}

async function createEncryptionSeal(
  header: Uint8Array,
  secret: Uint8Array,
  salt: Uint8Array,
): Promise<BlockAuthenticator> {
  const key = await deriveKey(secret, salt)
  const nonceOf = ({ index }: BlockPosition) => {
    const nonce = Buffer.alloc(12)
    nonce.writeUInt32BE(index, 8)
    return nonce
  }
  const aadOf = (place: BlockPosition) => createHash('sha256').update(header).update(encodePosition(place)).digest()
  return {
    sealBytes: TAG_BYTES,
    close(place, plain) {
      const cipher = createCipheriv(CIPHER, key, nonceOf(place)).setAAD(aadOf(place))
      const bytes = Buffer.concat([cipher.update(plain), cipher.final()])
      return { bytes, seal: cipher.getAuthTag() }
    },
    open(place, bytes, seal) {
      const cipher = createDecipheriv(CIPHER, key, nonceOf(place)).setAAD(aadOf(place)).setAuthTag(seal)
      const plain = cipher.update(bytes)
      try {
        cipher.final()
        return plain
      } catch {
        return undefined // authentication failed; Node gives no further detail
      }
    },
  }
}

function deriveKey(secret: Uint8Array, salt: Uint8Array): Promise<Buffer> {
  return new Promise((resolve, reject) =>
    scrypt(secret, salt, KEY_BYTES, SCRYPT, (error, key) => (error ? reject(error) : resolve(key))),
  )
}

/** The file is corrupt, truncated, not a backup, or from a newer release. */
export class SnapshotError extends Error {}

/** The backup is encrypted, and no key was given. */
export class KeyRequiredError extends SnapshotError {}

export class WrongKeyError extends SnapshotError {}

/** Reads exact byte counts from a stream of chunks. */
export class Cursor {
  readonly #chunks: AsyncIterator<Uint8Array>
  readonly #hash: Hash | undefined
  #rest: Buffer = Buffer.alloc(0)

  /** `hash` is updated with everything that `take` returns. */
  constructor(chunks: AsyncIterable<Uint8Array>, hash?: Hash) {
    this.#chunks = chunks[Symbol.asyncIterator]()
    this.#hash = hash
  }

  /** Throws `SnapshotError` if the stream ends early. */
  async take(length: number): Promise<Buffer> {
    const bytes = await this.takeUnhashed(length)
    this.#hash?.update(bytes)
    return bytes
  }

  async takeUnhashed(length: number): Promise<Buffer> {
    const parts = [this.#rest]
    let have = this.#rest.length
    while (have < length) {
      const { done, value } = await this.#chunks.next()
      if (done) throw new SnapshotError('the backup is truncated')
      parts.push(Buffer.from(value.buffer, value.byteOffset, value.byteLength))
      have += value.byteLength
    }
    const all = parts.length === 1 ? this.#rest : Buffer.concat(parts, have)
    this.#rest = all.subarray(length)
    return all.subarray(0, length)
  }

  /** Throws `SnapshotError` if any bytes remain. */
  async end(): Promise<void> {
    if (!(await this.#chunks.next()).done || this.#rest.length > 0)
      throw new SnapshotError('the backup has bytes after its end')
  }
}
