/**
 * A block holds one machine's usage for one hour, in the same form in memory, in files and on the wire: a header, an
 * index, and the series. The index is the machine's name, and a line `KEY START END` for each series.
 */
import { crc32 } from 'node:zlib'
import { isValidKey, MINUTES_PER_HOUR, subjectOf } from './points.ts'
import { addSeries, createCells, encodeSeries } from './series.ts'

/** "FLU1" */
const MAGIC = 0x464c5531
/** Offsets in the header. The checksum covers everything after it. */
const AT = { checksum: 4, length: 8, seriesStart: 12, hour: 16, revision: 20, index: 28 } as const
const NEWLINE = 10

export const MAX_BLOCK_BYTES = 256 * 1_024
/** Leaves room for the header and the machine's name. */
const MAX_CONTENT_BYTES = MAX_BLOCK_BYTES - 512
const MAX_SERIES = 2_000
const INDEX_LINE_OVERHEAD = 16

export interface BlockHeader {
  readonly machine: string
  readonly hour: number
  /** When the agent last changed the block, in milliseconds since the epoch. */
  readonly revision: number
}

export interface Block extends BlockHeader {
  readonly bytes: Buffer
}

/** Encoded series by subject key. */
export type SeriesMap = Map<string, Buffer>

/** Omits invalid keys, and the series that exceed the size limit. */
export function encodeBlock({ machine, hour, revision }: BlockHeader, series: SeriesMap): Block {
  const kept = fitFairly([...series].filter(([key, bytes]) => bytes.length > 0 && isValidKey(key)))
  let index = `${machine}\n`
  let offset = 0
  for (const [key, { length }] of kept) {
    index += `${key} ${offset} ${offset + length}\n`
    offset += length
  }
  const bytes = Buffer.concat([Buffer.alloc(AT.index), Buffer.from(index), ...kept.map(([, encoded]) => encoded)])
  bytes.writeUInt32BE(MAGIC)
  bytes.writeUInt32BE(bytes.length, AT.length)
  bytes.writeUInt32BE(bytes.length - offset, AT.seriesStart)
  bytes.writeUInt32BE(hour, AT.hour)
  bytes.writeDoubleBE(revision, AT.revision)
  bytes.writeUInt32BE(crc32(bytes.subarray(AT.length)), AT.checksum)
  return { machine, hour, revision, bytes }
}

/** Admits series in the order of their namespace's running total, so only the largest namespaces lose any. */
function fitFairly(series: readonly [string, Buffer][]): [string, Buffer][] {
  const totals = new Map<string | undefined, number>()
  const ranked = series.map((entry) => {
    const [key, bytes] = entry
    const { namespaceUid } = subjectOf(key)
    const size = Math.max(key.length + INDEX_LINE_OVERHEAD + bytes.length, MAX_CONTENT_BYTES / MAX_SERIES)
    const rank = (totals.get(namespaceUid) ?? 0) + size
    totals.set(namespaceUid, rank)
    return { entry, size, rank }
  })
  const kept: [string, Buffer][] = []
  let freeBytes = MAX_CONTENT_BYTES
  for (const { entry, size } of ranked.sort((a, b) => a.rank - b.rank)) {
    freeBytes -= size
    if (freeBytes >= 0) kept.push(entry)
  }
  return kept
}

/** Splits a file up to the first malformed header. The blocks share its memory, and are not yet verified. */
export function splitBlocks(file: Buffer): Block[] {
  const blocks: Block[] = []
  for (let offset = 0; offset + AT.index < file.length && file.readUInt32BE(offset) === MAGIC; ) {
    const length = file.readUInt32BE(offset + AT.length)
    if (length <= AT.index || length > MAX_BLOCK_BYTES || offset + length > file.length) break
    const bytes = file.subarray(offset, offset + length)
    const machine = bytes.toString('latin1', AT.index, bytes.indexOf(NEWLINE, AT.index))
    blocks.push({ machine, hour: bytes.readUInt32BE(AT.hour), revision: bytes.readDoubleBE(AT.revision), bytes })
    offset += length
  }
  return blocks
}

export function isIntact({ bytes }: Block): boolean {
  return bytes.readUInt32BE(AT.checksum) === crc32(bytes.subarray(AT.length))
}

export function hasKeyWith({ bytes }: Block, text: string): boolean {
  return bytes.subarray(AT.index, bytes.readUInt32BE(AT.seriesStart)).includes(text, 0, 'latin1')
}

/** Visits the series whose key contains `text`, with their offsets in the block. */
export function visitSeries(
  { bytes }: Block,
  text: string,
  visit: (key: string, start: number, end: number) => void,
): void {
  const seriesStart = bytes.readUInt32BE(AT.seriesStart)
  const index = bytes.toString('latin1', AT.index, seriesStart)
  let previousEnd = 0
  let match = index.indexOf(text)
  for (let count = 0; match >= 0 && count < MAX_SERIES; count++) {
    const lineStart = index.lastIndexOf('\n', match) + 1
    const lineEnd = index.indexOf('\n', match + 1)
    const keyEnd = index.indexOf(' ', lineStart)
    const separator = index.indexOf(' ', keyEnd + 1)
    const start = Number(index.slice(keyEnd + 1, separator))
    const end = Number(index.slice(separator + 1, lineEnd))
    // Overlapping series would multiply the work of decoding.
    if (lineEnd < 0 || separator < 0 || !(start >= previousEnd && end > start)) break
    previousEnd = end
    // A slice would retain the whole index.
    visit(bytes.toString('latin1', AT.index + lineStart, AT.index + keyEnd), seriesStart + start, seriesStart + end)
    match = index.indexOf(text, lineEnd)
  }
}

/** The series share the block's memory. */
export function findSeries(block: Block): SeriesMap {
  const found: SeriesMap = new Map()
  visitSeries(block, '/', (key, start, end) => found.set(key, block.bytes.subarray(start, end)))
  return found
}

/** Combines two values of the same minute. NaN removes the value. */
export type Combine = (earlier: number, later: number, column: number) => number

const [earlierCells, laterCells] = [createCells(), createCells()]

/** Returns the values of both series, applying `combine` where both have one. */
export function combineSeries(earlier: Buffer | undefined, later: Buffer, combine: Combine): Buffer {
  earlierCells.fill(Number.NaN)
  const columns = earlier ? addSeries(earlier, earlierCells) : 0
  addSeries(later, laterCells.fill(Number.NaN))
  const cellCount = (32 - Math.clz32(columns)) * MINUTES_PER_HOUR
  for (let cell = 0; cell < cellCount; cell++) {
    const before = earlierCells[cell] as number
    const after = laterCells[cell] as number
    if (Number.isNaN(before)) continue
    laterCells[cell] = Number.isNaN(after) ? before : combine(before, after, Math.floor(cell / MINUTES_PER_HOUR))
  }
  return encodeSeries(laterCells)
}
