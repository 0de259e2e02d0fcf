/**
 * The files of the log archive. Each is a gzipped segment, with its `LogSource` as an additional first line. The names
 * hold all that retention needs, so there is no index to keep in memory or to repair.
 */
import { randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { constants, createGunzip, createGzip } from 'node:zlib'
import * as z from 'zod'
import type { Owner } from '../../lib/domain/workloads/owner-chain.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { PodIdentity } from '../pods/identities.ts'
import type { DockerFile } from './docker-files.ts'
import { type LogSource, READ_BYTES, type Segment, type SegmentContent, splitLines } from './segment.ts'

export interface WorkloadKey {
  readonly namespaceUid: string
  /** From `workloadName`. */
  readonly workload: string
}

export interface ArchiveFile extends WorkloadKey, Omit<Segment, 'open'> {
  readonly name: string
  readonly bytes: number
}

const Header = z.object({ identity: PodIdentity, container: z.string() })
const FILE_NAME = /^([^_]+)_([^_]+)_([^_]+)_(\d+)_(\d+)_(\d+)\.gz$/
const TEMPORARY_SUFFIX = '.partial'

/** `kind.name`. A tenant can write anything into an owner reference, so it is made safe for a file name. */
export function workloadName({ kind, name }: Owner): string {
  return sanitize(`${kind.toLowerCase()}.${name}`)
}

export function workloadKey({ namespaceUid, owners }: PodIdentity): WorkloadKey {
  return { namespaceUid: sanitize(namespaceUid), workload: owners.map(workloadName).at(-1) ?? '' }
}

function sanitize(text: string): string {
  return text.slice(0, 120).replace(/[^a-zA-Z0-9.-]/g, '-')
}

export async function listArchiveFiles(directory: string): Promise<ArchiveFile[]> {
  return (await listIfExists(directory)).flatMap((name) => {
    const [, namespaceUid = '', workload = '', id, firstMs, lastMs, bytes] = FILE_NAME.exec(name) ?? []
    if (id === undefined) return []
    return { name, namespaceUid, workload, id, firstMs: Number(firstMs), lastMs: Number(lastMs), bytes: Number(bytes) }
  })
}

/** The copy is durable when this resolves. A second copy of the same file replaces the first. */
export async function writeArchiveFile(directory: string, source: LogSource, original: DockerFile): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const temporary = join(directory, `${randomUUID()}${TEMPORARY_SUFFIX}`)
  async function* content(): AsyncGenerator<string> {
    yield `${JSON.stringify(source)}\n`
    yield* await original.read(0)
  }
  try {
    await using file = await open(temporary, 'wx', 0o600)
    await pipeline(content, createGzip({ level: constants.Z_BEST_SPEED }), (chunks) => writeFile(file, chunks))
    await file.sync()
    const { namespaceUid, workload } = workloadKey(source.identity)
    const fields = [namespaceUid, workload, original.id, original.firstMs, original.lastMs, (await file.stat()).size]
    await rename(temporary, join(directory, `${fields.join('_')}.gz`))
    await syncDirectory(directory)
  } catch (error) {
    await rm(temporary, { force: true })
    throw error
  }
}

/** Cleans up after a crash. No write may be in progress. */
export async function removePartialFiles(directory: string): Promise<void> {
  for (const name of await listIfExists(directory)) if (name.endsWith(TEMPORARY_SUFFIX)) await rm(join(directory, name))
}

export async function openArchiveFile(path: string): Promise<SegmentContent> {
  const text = createGunzip({ chunkSize: READ_BYTES }).setEncoding('utf8')
  // An error also destroys `text`, and so reaches the reader.
  pipeline(createReadStream(path, { highWaterMark: READ_BYTES / 2 }), text).catch(() => undefined)
  const remaining = splitLines(text)
  async function* batches(first: string[]): AsyncGenerator<string[]> {
    yield first
    yield* remaining
  }
  try {
    const [header = '', ...records]: string[] = (await remaining.next()).value ?? []
    return { ...Header.parse(JSON.parse(header)), batches: batches(records), close: () => text.destroy() }
  } catch (error) {
    text.destroy()
    throw error
  }
}
