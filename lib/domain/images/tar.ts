/** The part of the tar format that image archives use, as a stream. */
import { buffer } from 'node:stream/consumers'

export const BLOCK_BYTES = 512
export const END_OF_ARCHIVE = Buffer.alloc(2 * BLOCK_BYTES)
/** Even an empty directory occupies a block of the file system. */
export const MIN_FILE_BYTES = 4096
const MAX_EXTENDED_HEADER_BYTES = 64 * 1024
/** The largest size that fits the eleven octal digits of a header. */
const MAX_OCTAL_SIZE = 8 ** 11 - 1

export interface TarEntry {
  readonly name: string
  readonly type: 'file' | 'symlink' | 'other'
  readonly linkTarget: string
  readonly size: number
  /** The position of the content in the archive. */
  readonly offset: number
  /** Other readers may unpack more than `size`: the holes of a sparse file, or a link's content as further entries. */
  readonly mayExpand: boolean
  /** Valid until the next entry is requested, which skips what is unread. */
  readonly content: AsyncIterable<Buffer>
}

/** The input does not begin with a tar header. */
export class NotTarError extends Error {}

const ENTRY_TYPES: Readonly<Record<string, TarEntry['type']>> = { '': 'file', '0': 'file', '2': 'symlink' }
/** Entries that describe the next one: a PAX header, and GNU tar's long name and long link target. */
const EXTENSION_TYPES = ['x', 'L', 'K']

/** Throws if the archive is damaged or truncated. Stops reading at its end marker. */
export async function* readTar(chunks: AsyncIterable<Buffer>): AsyncGenerator<TarEntry> {
  const input = createByteReader(chunks)
  let overrides = new Map<string, string>()
  for (let isFirst = true; ; isFirst = false) {
    const header = await input.readUpTo(BLOCK_BYTES)
    if (isFirst && !isValidHeader(header)) throw new NotTarError('not a tar archive')
    if (header.every((byte) => byte === 0)) return
    if (!isValidHeader(header)) throw new Error('the archive is damaged or truncated')
    const typeFlag = readText(header, 156, 1)
    const isExtension = EXTENSION_TYPES.includes(typeFlag)
    const size = overrides.get('size') && !isExtension ? Number(overrides.get('size')) : readSize(header)
    if (!Number.isSafeInteger(size) || size < 0) throw new Error('the archive is damaged')
    const endPosition = input.position() + size + tarPadding(size).length
    if (isExtension && size <= MAX_EXTENDED_HEADER_BYTES) {
      overrides = applyExtension(overrides, typeFlag, await input.readUpTo(size))
    } else {
      yield { ...describeEntry(header, overrides, size), offset: input.position(), content: input.readExactly(size) }
      overrides = new Map()
    }
    await input.skip(endPosition - input.position())
  }
}

function describeEntry(
  header: Buffer,
  overrides: Map<string, string>,
  size: number,
): Omit<TarEntry, 'offset' | 'content'> {
  const typeFlag = readText(header, 156, 1)
  const name = overrides.get('path') ?? readName(header)
  const type = ENTRY_TYPES[typeFlag] ?? 'other'
  const linkTarget = overrides.get('linkpath') ?? readText(header, 157, 100)
  const isSparse = typeFlag === 'S' || [...overrides.keys()].some((key) => key.startsWith('GNU.sparse.'))
  const isFile = type === 'file' && !name.endsWith('/')
  return { name, type, linkTarget, size, mayExpand: isSparse || (!isFile && size > 0) }
}

/** The header of a regular file that root owns. `name` has at most 100 bytes. */
export function tarHeader(name: string, size: number, mode: number): Buffer {
  const header = Buffer.alloc(BLOCK_BYTES)
  const writeOctal = (value: number, offset: number, digits: number): number =>
    header.write(value.toString(8).padStart(digits, '0'), offset)
  header.write(name, 0)
  writeOctal(mode, 100, 7)
  writeOctal(0, 108, 7)
  writeOctal(0, 116, 7)
  if (size <= MAX_OCTAL_SIZE) writeOctal(size, 124, 11)
  else header.fill(0x80, 124, 125).writeBigUInt64BE(BigInt(size), 128)
  writeOctal(0, 136, 11)
  header.write('0', 156)
  header.write('ustar\x0000', 257)
  writeOctal(computeChecksum(header), 148, 6)
  header.write(' ', 155)
  return header
}

/** A whole entry. */
export function packFile(name: string, content: Buffer): Buffer {
  return Buffer.concat([tarHeader(name, content.length, 0o644), content, tarPadding(content.length)])
}

/** The zeros that follow content of this size. */
export function tarPadding(size: number): Buffer {
  return Buffer.alloc((BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES)
}

/** The checksum field itself counts as spaces. */
function computeChecksum(header: Buffer): number {
  return header.reduce((sum, byte, offset) => sum + (offset >= 148 && offset < 156 ? 0x20 : byte), 0)
}

function isValidHeader(header: Buffer): boolean {
  return header.length === BLOCK_BYTES && Number.parseInt(readText(header, 148, 8), 8) === computeChecksum(header)
}

function readText(header: Buffer, offset: number, length: number): string {
  const [text = ''] = header.toString('utf8', offset, offset + length).split('\0')
  return text
}

function readName(header: Buffer): string {
  const isUstar = readText(header, 257, 6) === 'ustar'
  const prefix = isUstar ? readText(header, 345, 155) : ''
  return (prefix && `${prefix}/`) + readText(header, 0, 100)
}

/** A set high bit marks a binary number. */
function readSize(header: Buffer): number {
  if (header[124] === 0x80) return Number(header.readBigUInt64BE(128))
  return Number.parseInt(readText(header, 124, 12).trim() || '0', 8)
}

function applyExtension(overrides: Map<string, string>, typeFlag: string, content: Buffer): Map<string, string> {
  if (typeFlag === 'x') return parseExtendedHeader(content)
  return overrides.set(typeFlag === 'L' ? 'path' : 'linkpath', readText(content, 0, content.length))
}

/** Each record has the form `LENGTH KEY=VALUE\n`, and its value may contain newlines. */
function parseExtendedHeader(content: Buffer): Map<string, string> {
  const fields = new Map<string, string>()
  for (let offset = 0; offset < content.length; ) {
    const length = Number.parseInt(content.toString('latin1', offset, content.indexOf(' ', offset)), 10)
    if (Number.isNaN(length) || length <= 0) break
    const line = content.toString('utf8', offset, offset + length - 1)
    offset += length
    const equals = line.indexOf('=')
    if (equals > 0) fields.set(line.slice(line.indexOf(' ') + 1, equals), line.slice(equals + 1))
  }
  return fields
}

interface Peeked {
  readonly head: Buffer
  /** Begins with `head`. */
  readonly content: AsyncIterable<Buffer>
}

/** Reads enough of a file to detect its format. */
export async function peek(chunks: AsyncIterable<Buffer>): Promise<Peeked> {
  const iterator = chunks[Symbol.asyncIterator]()
  let head: Buffer = Buffer.alloc(0)
  while (head.length < BLOCK_BYTES) {
    const next = await iterator.next()
    if (next.done) break
    head = Buffer.concat([head, next.value])
  }
  async function* replay(): AsyncGenerator<Buffer> {
    yield head
    yield* { [Symbol.asyncIterator]: () => iterator }
  }
  return { head, content: replay() }
}

interface ByteReader {
  position(): number
  /** Returns fewer bytes at the end of the input. */
  readUpTo(count: number): Promise<Buffer>
  readExactly(count: number): AsyncGenerator<Buffer>
  skip(count: number): Promise<void>
}

function createByteReader(chunks: AsyncIterable<Buffer>): ByteReader {
  const iterator = chunks[Symbol.asyncIterator]()
  let unread: Buffer = Buffer.alloc(0)
  let position = 0
  async function* read(count: number): AsyncGenerator<Buffer> {
    const endPosition = position + count
    while (position < endPosition) {
      if (unread.length === 0) {
        const next = await iterator.next()
        if (next.done) return
        unread = next.value
      }
      const piece = unread.subarray(0, endPosition - position)
      unread = unread.subarray(piece.length)
      position += piece.length
      yield piece
    }
  }
  async function* readExactly(count: number): AsyncGenerator<Buffer> {
    const endPosition = position + count
    yield* read(count)
    if (position < endPosition) throw new Error('the archive is truncated')
  }
  return {
    position: () => position,
    readUpTo: (count) => buffer(read(count)),
    readExactly,
    skip: async (count) => {
      for await (const _ of readExactly(count));
    },
  }
}
