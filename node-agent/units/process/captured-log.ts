/**
 * Captures service output without a journal. Children append directly to `<logDir>/<unit>.log`, so output is neither
 * lost nor blocked while the agent is down. Five times a second the driver records the file's size and mtime (a mark).
 * A line gets the time of the first mark after it, which is accurate to about 0.2 s. Lines written while the agent was
 * down all get the time of the last one.
 *
 * Writers hold the file open, so it is rotated by copying it to `.log.1` and truncating it; output in the microseconds
 * between the two steps is lost. Cursors are offsets from the first byte that the unit ever wrote.
 */
import { appendFileSync, copyFileSync, mkdirSync, openSync, rmSync, statSync, truncateSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { LogLine } from '../../../lib/domain/agent-api/journal-entry.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { binarySearch } from '../../../lib/util/binary-search.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import type { JournalOptions } from '../driver.ts'

const MAX_BYTES = 4 * 1024 * 1024
const MAX_MARKS = 8192
const MARK_INTERVAL_MS = 200
/** Prefix of the lines that the driver writes. */
const DRIVER_LINE_PREFIX = '\x1e'

interface CapturedLogs {
  openOutput(unit: string): number
  /** Appends a driver message, like systemd's own journal entries about a unit. */
  note(unit: string, message: string): void
  read(unit: string, identifier: string, options: JournalOptions): AsyncGenerator<LogLine>
  remove(unit: string): void
  close(): void
}

interface Mark {
  /** Offset after the last byte at that time. */
  readonly end: number
  readonly atUs: number
}

interface Segments {
  /** Position of the current file's first byte. */
  readonly base: number
  readonly end: number
  readonly previous: string
  readonly current: string
}

/** `units`: the units that may already be writing. */
export function captureLogs(logDir: string, units: readonly string[], maxBytes = MAX_BYTES): CapturedLogs {
  mkdirSync(logDir, { recursive: true, mode: 0o750 })
  const logs = new Map<string, ReturnType<typeof unitLog>>()
  const logOf = (unit: string) => {
    const known = logs.get(unit) ?? unitLog(join(logDir, `${unit}.log`), maxBytes)
    logs.set(unit, known)
    return known
  }
  for (const unit of units) logOf(unit)
  const pollTimer = setInterval(() => {
    for (const log of logs.values()) log.look()
  }, MARK_INTERVAL_MS)
  return {
    openOutput: (unit) => openSync(logOf(unit).path, 'a', 0o640),
    note: (unit, message) => appendFileSync(logOf(unit).path, `${DRIVER_LINE_PREFIX}${message}\n`, { mode: 0o640 }),
    read: (unit, identifier, options) => readLog(logOf(unit), identifier, options),
    remove(unit) {
      logOf(unit).remove()
      logs.delete(unit)
    },
    close: () => clearInterval(pollTimer),
  }
}

function unitLog(path: string, maxBytes: number) {
  const previous = `${path}.1`
  const marksPath = `${path}.marks`
  let { base, marks } = readMarks(marksPath)
  const saveMarks = (flag: 'a' | 'w', lines: readonly object[]) =>
    appendFileSync(marksPath, lines.map((line) => `${JSON.stringify(line)}\n`).join(''), { flag, mode: 0o640 })
  const rotate = (size: number) => {
    copyFileSync(path, previous)
    truncateSync(path, 0)
    base += size
    marks = marks.filter(({ end }) => end > base - size)
    saveMarks('w', [{ base }, ...marks])
  }
  const poll = () => {
    const file = statSync(path, { throwIfNoEntry: false })
    if (!file || base + file.size <= (marks.at(-1)?.end ?? 0)) return
    const mark = { end: base + file.size, atUs: Math.round(file.mtimeMs * 1000) }
    marks.push(mark)
    if (marks.length > MAX_MARKS) {
      marks = marks.filter((_, index) => index % 2 === 1)
      saveMarks('w', [{ base }, ...marks])
    } else saveMarks('a', [mark])
    if (file.size > maxBytes) rotate(file.size)
  }
  return {
    path,
    look: poll,
    segments: (): Segments => ({
      base,
      end: base + (statSync(path, { throwIfNoEntry: false })?.size ?? 0),
      previous,
      current: path,
    }),
    timeOf: (position: number) => marks[firstMarkAfter(marks, position)]?.atUs ?? Date.now() * 1000,
    remove() {
      for (const file of [path, previous, marksPath]) rmSync(file, { force: true })
    },
  }
}

function firstMarkAfter(marks: readonly Mark[], position: number): number {
  return binarySearch(marks.length, (at) => (marks[at]?.end ?? 0) <= position)
}

function readMarks(path: string): { base: number; marks: Mark[] } {
  let base = 0
  const marks: Mark[] = []
  for (const line of readTextOrEmpty(path).split('\n')) {
    const found = parseMark(line)
    if (found?.base !== undefined) base = found.base
    else if (found?.end !== undefined && found.atUs !== undefined) marks.push({ end: found.end, atUs: found.atUs })
  }
  return { base, marks }
}

function parseMark(line: string): Partial<Mark & { base: number }> | undefined {
  try {
    return JSON.parse(line) as Partial<Mark & { base: number }>
  } catch {
    // A line truncated by a crash, or the empty one after the last newline.
    return undefined
  }
}

async function* readLog(
  log: ReturnType<typeof unitLog>,
  identifier: string,
  options: JournalOptions,
): AsyncGenerator<LogLine> {
  log.look()
  for await (const { text, start, end } of readLines(log.segments, options)) {
    const isOwn = text.startsWith(DRIVER_LINE_PREFIX)
    log.look()
    yield {
      cursor: String(end),
      timestampUs: log.timeOf(start),
      message: isOwn ? text.slice(DRIVER_LINE_PREFIX.length) : text,
      identifier: isOwn ? 'flotilla' : identifier,
    }
  }
}

const CHUNK_BYTES = 64 * 1024
const POLL_MS = 100
const NEWLINE = 10

interface PositionedLine {
  readonly text: string
  readonly start: number
  /** Offset after the newline, where reading resumes. */
  readonly end: number
}

/**
 * Reads lines from the rotated and the current file. Without `follow`, stops at the end and includes an unterminated
 * last line. Lines longer than a chunk are split.
 */
async function* readLines(
  segments: () => Segments,
  { lines, follow = false, after, signal }: JournalOptions,
): AsyncGenerator<PositionedLine> {
  let position = after === undefined ? await startOfLast(segments(), lines) : cursorPosition(after)
  while (!signal.aborted) {
    const { start, bytes, isNewest } = await readAt(segments(), position)
    const { found, rest } = splitChunk(bytes, start, bytes.length === CHUNK_BYTES || (follow && isNewest))
    for (const line of found) {
      if (signal.aborted) return
      position = line.end
      yield line
    }
    position = rest
    if (found.length > 0) continue
    if (!follow) return
    await delay(POLL_MS, undefined, { signal }).catch(() => undefined)
  }
}

function cursorPosition(cursor: string): number {
  if (!/^\d{1,15}$/.test(cursor)) throw new Error(`'${cursor}' is not a cursor of this log`)
  return Number(cursor)
}

/** `keepsRest`: an unfinished line is left for the next read, unless it fills the whole chunk. */
function splitChunk(bytes: Buffer, start: number, keepsRest: boolean): { found: PositionedLine[]; rest: number } {
  const found: PositionedLine[] = []
  let from = 0
  for (let to = bytes.indexOf(NEWLINE); to >= 0; to = bytes.indexOf(NEWLINE, from)) {
    found.push({ text: bytes.toString('utf8', from, to), start: start + from, end: start + to + 1 })
    from = to + 1
  }
  const isLast = from < bytes.length && (!keepsRest || (found.length === 0 && bytes.length === CHUNK_BYTES))
  if (!isLast) return { found, rest: start + from }
  found.push({ text: bytes.toString('utf8', from), start: start + from, end: start + bytes.length })
  return { found, rest: start + bytes.length }
}

interface Chunk {
  readonly start: number
  readonly bytes: Buffer
  /** The chunk is from the current file. */
  readonly isNewest: boolean
}

/** Reads from the oldest available byte if `position` has been rotated away. */
async function readAt({ base, current, previous }: Segments, position: number): Promise<Chunk> {
  if (position < base) {
    const size = await sizeOf(previous)
    const offset = Math.max(0, position - (base - size))
    const bytes = await readBytes(previous, offset)
    if (bytes.length > 0) return { start: base - size + offset, bytes, isNewest: false }
  }
  const start = Math.max(base, position)
  return { start, bytes: await readBytes(current, start - base), isNewest: true }
}

async function startOfLast(segments: Segments, lines: number | undefined): Promise<number> {
  const oldest = segments.base - (await sizeOf(segments.previous))
  if (lines === undefined) return Math.max(0, oldest)
  // The final newline does not start a line, hence one more.
  let missing = lines + 1
  for (let end = segments.end; end > oldest; end -= CHUNK_BYTES) {
    const from = Math.max(oldest, end - CHUNK_BYTES)
    const { start, bytes } = await readAt(segments, from)
    const chunk = bytes.subarray(0, end - start)
    for (let at = chunk.lastIndexOf(NEWLINE); at >= 0; at = at === 0 ? -1 : chunk.lastIndexOf(NEWLINE, at - 1)) {
      if (--missing === 0) return start + at + 1
    }
  }
  return Math.max(0, oldest)
}

async function sizeOf(path: string): Promise<number> {
  const file = await openExisting(path)
  if (!file) return 0
  try {
    return (await file.stat()).size
  } finally {
    await file.close()
  }
}

async function readBytes(path: string, offset: number): Promise<Buffer> {
  const file = await openExisting(path)
  if (!file) return Buffer.alloc(0)
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(CHUNK_BYTES), 0, CHUNK_BYTES, offset)
    return buffer.subarray(0, bytesRead)
  } finally {
    await file.close()
  }
}

async function openExisting(path: string) {
  return await open(path, 'r').catch(ignoreErrno('ENOENT'))
}
