/** Records the last applied cloud-config in the data directory, and detects drift from it. */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { lstat, readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import * as z from 'zod'
import { json, TEXT } from '../records/formats.ts'
import { openRecord, type RecordFile } from '../records/store.ts'

const CloudConfigRecord = z.object({
  source: z.string(),
  /** Digest of the original file. */
  sha256: z.string(),
  appliedAt: z.string(),
  bootID: z.string(),
  /** How many unit commands were issued in that boot. Absent means all. */
  issued: z.number().optional(),
  hostname: z.string().optional(),
  /** Path → fingerprint. */
  files: z.record(z.string(), z.string()),
})
type CloudConfigRecord = z.infer<typeof CloudConfigRecord>

/** Bounds the size of the Machine's status. */
const MAX_DRIFT_ENTRIES = 20

function openRecordFile(dataDir: string): RecordFile<CloudConfigRecord> {
  return openRecord(dataDir, 'cloudConfig', json(CloudConfigRecord, { indent: 2, endsWithNewline: true }))
}

export const hasRecord = (dataDir: string): boolean => existsSync(openRecordFile(dataDir).path)

/** Undefined if nothing was applied. */
export function readRecord(dataDir: string): Promise<CloudConfigRecord | undefined> {
  return openRecordFile(dataDir).read()
}

export function writeRecord(dataDir: string, record: CloudConfigRecord): Promise<void> {
  return openRecordFile(dataDir).write(record)
}

/** Covers a file's content and mode. */
export const fingerprint = (content: Buffer, mode: number): string => `${mode.toString(8)}:${sha256Of(content)}`

export const sha256Of = (bytes: Buffer | string): string => createHash('sha256').update(bytes).digest('hex')

/** The state reported in the Machine's status. */
interface CloudConfigState {
  readonly source: string
  readonly sha256: string
  readonly appliedAt: string
  /** Messages such as `/etc/motd was changed`. */
  readonly drifted: string[]
}

/**
 * Returns a drift check, which yields undefined if nothing was applied. A file is hashed again
 * only after it changes.
 */
export function cloudConfigWatch(
  dataDir: string,
  { root = '/', hostName = hostname }: { readonly root?: string; readonly hostName?: () => string } = {},
): () => Promise<CloudConfigState | undefined> {
  const seen = new Map<string, { readonly version: string; readonly found: string }>()
  const fingerprintOf = async (path: string): Promise<string | undefined> => {
    const stats = await lstat(join(root, path)).catch(() => undefined)
    if (!stats?.isFile()) return undefined
    const version = `${stats.ino} ${stats.ctimeMs} ${stats.size}`
    const known = seen.get(path)
    if (known?.version === version) return known.found
    const found = fingerprint(await readFile(join(root, path)), stats.mode & 0o7777)
    seen.set(path, { version, found })
    return found
  }
  return async (): Promise<CloudConfigState | undefined> => {
    const record = await readRecord(dataDir)
    if (record === undefined) return undefined
    const { source, sha256, appliedAt, files, hostname: wanted } = record
    const drifted = wanted === undefined || hostName() === wanted ? [] : [`the hostname is no longer ${wanted}`]
    for (const [path, expected] of Object.entries(files)) {
      const found = await fingerprintOf(path).catch(() => null)
      if (found === null) drifted.push(`${path} cannot be read`)
      else if (found !== expected) drifted.push(`${path} ${found === undefined ? 'is gone' : 'was changed'}`)
    }
    return { source, sha256, appliedAt, drifted: drifted.slice(0, MAX_DRIFT_ENTRIES) }
  }
}

/** Separate from the record, which a cloud-config that one of the units applies would replace. */
const openIgnitionDigest = (dataDir: string): RecordFile<string> => openRecord(dataDir, 'ignition', TEXT)

/** Whether the Ignition config with this digest has been applied completely. */
export async function isIgnitionApplied(dataDir: string, sha256: string): Promise<boolean> {
  return (await openIgnitionDigest(dataDir).read())?.trim() === sha256
}

export const recordIgnition = (dataDir: string, sha256: string): Promise<void> =>
  openIgnitionDigest(dataDir).write(`${sha256}\n`)
