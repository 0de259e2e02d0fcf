/**
 * Reads and writes the records of the catalog. A write is atomic, and is on disk when it resolves, unless the record's
 * type tolerates less. A damaged record is logged once, and is left in place.
 */
import { readFileSync } from 'node:fs'
import { mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import type { Logger } from 'pino'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import {
  removeDurable,
  replaceSynced,
  sweepTemporaries,
  syncDirectory,
  writeDurable,
} from '../../lib/os/durable-file.ts'
import { listIfExists, readTextIfExists } from '../../lib/os/files.ts'
import { errorMessage, ignoreErrno } from '../../lib/util/errors.ts'
import { type DirectoryTypeName, RECORD_TYPES, type RecordType, type RecordTypeName } from './catalog.ts'
import type { Format } from './formats.ts'

/** The content of a file that exists: either its value, or the error that shows its damage. */
export interface Stored<T> {
  readonly value?: T
  readonly damage?: unknown
}

export interface RecordFile<T> {
  readonly path: string
  /** Undefined if the record is absent or damaged. Use `inspect` where the two must lead to different decisions. */
  read(): Promise<T | undefined>
  readSync(): T | undefined
  /** Undefined only if the record is absent. */
  inspect(): Promise<Stored<T> | undefined>
  /** Always writes. Calls must not overlap if the type tolerates a power cut. */
  write(value: T): Promise<void>
  /** Whether the last write has failed, so that the value is only in memory. */
  isUnstored(): boolean
  /** Writes nothing if the record is absent. */
  remove(): Promise<void>
}

export interface RecordDirectory<T> {
  readonly path: string
  file(name: string): RecordFile<T>
  /** Includes damaged records. */
  listNames(): Promise<string[]>
  /** Skips damaged and unreadable records, so that they do not hide the others. */
  readAll(): Promise<T[]>
  /** Writes private records with a single sync of the directory. Writes of the same record must not overlap. */
  writeAll(values: ReadonlyMap<string, T>): Promise<void>
}

type DamageLog = Pick<Logger, 'error'>

/** The text of each record whose last write has failed, by path. */
const unstored = new Map<string, string>()
const reportedPaths = new Set<string>()
let damageLog: DamageLog | undefined

/** Sets the log for all records of this process. Without one, as in a command, damage is printed on standard error. */
export function setDamageLog(log: DamageLog): void {
  damageLog = log
}

/** Opens a type that has a single file. */
export function openRecord<T>(
  dataDir: string,
  typeName: Exclude<RecordTypeName, DirectoryTypeName>,
  format: Format<T>,
): RecordFile<T> {
  const type = RECORD_TYPES[typeName]
  return openFile(join(dataDir, type.path), type, format)
}

/** Opens a type that has one file per record. Names become file names, so the caller must validate them. */
export function openRecords<T>(dataDir: string, typeName: DirectoryTypeName, format: Format<T>): RecordDirectory<T> {
  const type: RecordType = RECORD_TYPES[typeName]
  const directory = join(dataDir, dirname(type.path))
  const suffix = suffixOf(type)
  const file = (name: string): RecordFile<T> => openFile(join(directory, name + suffix), type, format)
  const listNames = async (): Promise<string[]> => {
    const files = await listIfExists(directory).catch((error: unknown) => {
      handleReadError(directory, type, error)
      return []
    })
    const recordFiles = files.filter((name) => name.endsWith(suffix) && !name.endsWith('.tmp'))
    return recordFiles.toSorted().map((name) => name.slice(0, name.length - suffix.length))
  }
  return {
    path: directory,
    file,
    listNames,
    readAll: async () => {
      const values: T[] = []
      for (const { path, read } of (await listNames()).map(file)) {
        const value = await read().catch((error: unknown) => void reportDamage(path, type, error))
        if (value !== undefined) values.push(value)
      }
      return values
    },
    writeAll: async (values) => {
      if (values.size === 0) return
      await createDirectory(directory, type)
      await forEachConcurrently([...values], values.size, ([name, value]) =>
        replaceSynced(file(name).path, format.stringify(value)),
      )
      await syncDirectory(directory)
    },
  }
}

function openFile<T>(path: string, type: RecordType, format: Format<T>): RecordFile<T> {
  const inspect = async (): Promise<Stored<T> | undefined> => {
    try {
      const text = unstored.get(path) ?? (await readTextIfExists(path))
      return text === undefined ? undefined : parseRecord(path, type, format, text)
    } catch (error) {
      return handleReadError(path, type, error)
    }
  }
  return {
    path,
    inspect,
    read: async () => (await inspect())?.value,
    readSync: () => {
      try {
        return parseRecord(path, type, format, unstored.get(path) ?? readFileSync(path, 'utf8')).value
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') handleReadError(path, type, error)
        return undefined
      }
    },
    write: async (value) => {
      const text = format.stringify(value)
      try {
        await writeText(path, type, text)
        unstored.delete(path)
        reportedPaths.delete(path)
      } catch (error) {
        if (type.fallsBackToMemory) unstored.set(path, text)
        throw error
      }
    },
    isUnstored: () => unstored.has(path),
    remove: async () => {
      unstored.delete(path)
      reportedPaths.delete(path)
      await removeDurable(path)
      // An interrupted write leaves its staged file. Without a suffix, that name may be another record's.
      if (suffixOf(type) !== '') await rm(`${path}.new`, { force: true })
    },
  }
}

/** Parses the text of a record, and reports its damage. */
export function parseRecord<T>(path: string, type: RecordType, format: Format<T>, text: string): Stored<T> {
  try {
    const value = format.parse(text)
    reportedPaths.delete(path)
    return { value }
  } catch (error) {
    return reportDamage(path, type, error)
  }
}

function handleReadError(path: string, type: RecordType, error: unknown): Stored<never> {
  if (type.protectsData) throw error
  return reportDamage(path, type, error)
}

function reportDamage(path: string, { damageMessage }: RecordType, error: unknown): Stored<never> {
  if (!reportedPaths.has(path)) {
    reportedPaths.add(path)
    if (damageLog) damageLog.error({ file: path, err: error }, damageMessage)
    else process.stderr.write(`warning: ${damageMessage} (${path}: ${errorMessage(error)})\n`)
  }
  return { damage: error }
}

async function writeText(path: string, type: RecordType, text: string): Promise<void> {
  const { toleratesPowerCut, mode = 0o600 } = type
  await createDirectory(dirname(path), type)
  if (toleratesPowerCut === undefined) return writeDurable(path, text, mode)
  if (toleratesPowerCut === 'Outdated') return replaceSynced(path, text)
  await writeFile(`${path}.new`, text, { mode })
  await rename(`${path}.new`, path)
}

/** Syncs the parent of each new directory, because a power cut would otherwise take the directory with its records. */
async function createDirectory(directory: string, { directoryMode = 0o700 }: RecordType): Promise<void> {
  const firstCreated = await mkdir(directory, { recursive: true, mode: directoryMode })
  if (firstCreated === undefined) return
  for (let created = resolve(directory); created.startsWith(resolve(firstCreated)); created = dirname(created))
    await syncDirectory(dirname(created))
}

/** A `catch` handler for a write that must not block its caller while the disk is full. */
export function ignoreFullDisk(error: Error): undefined {
  return ignoreErrno('ENOSPC', 'EDQUOT')(error.cause instanceof Error ? error.cause : error)
}

/** Removes the old temporary files of interrupted writes. A staged ".new" file goes with its record. */
export async function removeLeftovers(dataDir: string, nowMs: number): Promise<void> {
  for (const type of Object.values<RecordType>(RECORD_TYPES))
    await sweepTemporaries(join(dataDir, dirname(type.path)), nowMs).catch(ignoreErrno('ENOENT'))
}

/** The part of the file name that all records of the type share. */
function suffixOf({ path }: RecordType): string {
  return basename(path).replace('*', '')
}
