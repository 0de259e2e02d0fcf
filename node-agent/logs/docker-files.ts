/** Reads the log files of a container that Docker still has. Docker may rotate them at any time. */
import { type FileHandle, open } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { MAX_LOG_FILES } from '../pods/container-options.ts'
import type { EngineContainer } from '../pods/engine-container.ts'
import { type LogSource, READ_BYTES, type Segment, splitLines, TIME_FIELD } from './segment.ts'

export interface DockerFile extends Omit<Segment, 'open'> {
  /** Docker has probably deleted the lines before this file. */
  readonly isAtRotationLimit: boolean
  /** Streams the file's text as it was when listed. May skip the lines before `sinceMs`. */
  read(sinceMs: number): Promise<Readable>
}

/** More than the longest record: 16 KiB with every byte escaped. */
const PROBE_BYTES = 100 * 1_024

/** Newest first. */
export function rotatedPaths(logPath: string): string[] {
  return Array.from({ length: MAX_LOG_FILES }, (_, index) => (index === 0 ? logPath : `${logPath}.${index}`))
}

/** Newest first, without empty files. */
export async function listDockerFiles({ id, logPath }: Pick<EngineContainer, 'id' | 'logPath'>): Promise<DockerFile[]> {
  if (logPath === undefined) return []
  const paths = rotatedPaths(logPath)
  const buffer = Buffer.allocUnsafe(PROBE_BYTES)
  const byInode = new Map<number, DockerFile>()
  for (const path of paths) {
    await using file = await open(path).catch(ignoreErrno('ENOENT'))
    if (file === undefined) continue
    const { ino, size, mtimeMs } = await file.stat()
    if (size === 0) continue
    const head = await readAt(file, buffer, 0)
    const startMs = timeAt(head, head.indexOf(TIME_FIELD)) ?? 0
    const tail = await readAt(file, buffer, Math.max(0, size - PROBE_BYTES))
    const endMs = timeAt(tail, tail.lastIndexOf(TIME_FIELD)) ?? Math.ceil(mtimeMs)
    byInode.set(ino, {
      id: `${id.slice(0, 12)}-${startMs}`,
      // The clock may have been set back in between.
      firstMs: Math.min(startMs, endMs),
      lastMs: Math.max(startMs, endMs),
      isAtRotationLimit: path === paths.at(-1),
      read: (sinceMs) => readByInode(paths, ino, size, startMs < sinceMs && sinceMs <= endMs ? sinceMs : undefined),
    })
  }
  return [...byInode.values()]
}

export function dockerSegment(file: DockerFile, source: LogSource): Segment {
  return {
    ...file,
    open: async (sinceMs) => {
      const stream = await file.read(sinceMs)
      return { ...source, batches: splitLines(stream), close: () => stream.destroy() }
    },
  }
}

async function readByInode(paths: readonly string[], inode: number, size: number, sinceMs?: number): Promise<Readable> {
  for (const path of paths) {
    const file = await open(path).catch(ignoreErrno('ENOENT'))
    let stream: Readable | undefined
    try {
      if (file === undefined || (await file.stat()).ino !== inode) continue
      const start = sinceMs === undefined ? 0 : await seek(file, size, sinceMs)
      // Buffers alone trigger no garbage collection until 32 MiB have accumulated, whereas strings do.
      stream = file.createReadStream({ encoding: 'utf8', start, end: size - 1, highWaterMark: READ_BYTES })
      return stream
    } finally {
      if (stream === undefined) await file?.close()
    }
  }
  throw new Error('Docker has deleted the log file')
}

/** Finds the offset of a record shortly before `timeMs`, by bisection. */
export async function seek(file: FileHandle, size: number, timeMs: number): Promise<number> {
  const buffer = Buffer.allocUnsafe(PROBE_BYTES)
  let [low, high] = [0, size]
  while (high - low > 2 * PROBE_BYTES) {
    const middle = Math.floor((low + high) / 2)
    const bytes = await readAt(file, buffer, middle)
    const recordStart = bytes.indexOf('\n') + 1
    const recordMs = timeAt(bytes, bytes.indexOf(TIME_FIELD, recordStart))
    if (recordStart > 0 && recordMs !== undefined && recordMs < timeMs) low = middle + recordStart
    else high = middle
  }
  return low
}

async function readAt(file: FileHandle, buffer: Buffer, position: number): Promise<Buffer> {
  const { bytesRead } = await file.read(buffer, 0, buffer.length, position)
  return buffer.subarray(0, bytesRead)
}

function timeAt(bytes: Buffer, fieldOffset: number): number | undefined {
  if (fieldOffset < 0) return undefined
  const start = fieldOffset + TIME_FIELD.length
  const timeMs = Date.parse(bytes.toString('latin1', start, bytes.indexOf('"', start)))
  return timeMs >= 0 ? timeMs : undefined
}
