/** Stores a copy's counter on the file system of its directory, without adding a file to that directory. */
import { createHash } from 'node:crypto'
import { realpath, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import * as z from 'zod'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { RECORD_TYPES } from '../records/catalog.ts'
import { json } from '../records/formats.ts'
import { openRecords, parseRecord, type RecordFile } from '../records/store.ts'
import { isVolatile } from './disks.ts'

const Entry = z.object({
  /** The inode and birth time. A counter that was copied along with the files does not apply to them. */
  directory: z.string(),
  sequence: z.int(),
  time: z.string(),
})
type Entry = z.output<typeof Entry>

export interface Counter {
  /** Undefined if nothing was stored for this directory. */
  readonly stored: Entry | undefined
  /** The value is on disk when the promise resolves. */
  write(sequence: number): Promise<void>
}

type Store = Pick<RecordFile<Entry>, 'read' | 'write' | 'remove'>

const FORMAT = json(Entry)
const LIMITS = { timeoutMs: 10_000 }

let changeDetections = 0
const attributeWrites = new Set<Promise<unknown>>()

/** Setting an attribute changes a directory's ctime, which a backup or an export would take for a foreign write. */
export async function withoutAttributeWrites<T>(task: () => Promise<T>): Promise<T> {
  changeDetections += 1
  try {
    // A write to a hung disk can outlast its timeout, and must not block the backups of other disks.
    await settlesWithin(Promise.allSettled(attributeWrites), scaledTimeout(LIMITS.timeoutMs))
    return await task()
  } finally {
    changeDetections -= 1
  }
}

/** Undefined if `path` is not a directory that can store data. */
export async function openCounter(copy: Copy, path: string, dataDir: string): Promise<Counter | undefined> {
  const realPath = await realpath(path).catch(ignoreErrno('ENOENT'))
  if (realPath === undefined || isVolatile(realPath)) return undefined
  const stats = await stat(realPath, { bigint: true })
  if (!stats.isDirectory()) return undefined
  const directory = `${stats.ino}:${stats.birthtimeNs}`

  const name = counterName(copy, path)
  const agentStore = storeOfAgent(name, dataDir)
  const isOnSameDisk = async (other: string): Promise<boolean> =>
    (await stat(other, { bigint: true })).dev === stats.dev
  let diskStore: Store | undefined
  if (!(await isOnSameDisk(join(dataDir, 'agent')))) {
    const canStoreBeside = !isUserDirectory(copy, path) && (await isOnSameDisk(dirname(realPath)))
    diskStore = canStoreBeside ? storeBeside(name, realPath) : storeInAttribute(name, realPath)
  }

  const entries = [await agentStore.read(), await diskStore?.read()].filter((entry) => entry !== undefined)
  const [stored] = entries.filter((entry) => entry.directory === directory).sort((a, b) => b.sequence - a.sequence)
  const write = async (sequence: number): Promise<void> => {
    const entry = { directory, sequence, time: new Date().toISOString() }
    if (diskStore === undefined) return agentStore.write(entry)
    // If the disk cannot store the counter, the agent's directory still reveals a rollback of the whole machine.
    await diskStore.write(entry).then(agentStore.remove, () => agentStore.write(entry))
  }
  return { stored, write }
}

export async function removeCounter(copy: Copy, path: string, dataDir: string): Promise<void> {
  const name = counterName(copy, path)
  await storeOfAgent(name, dataDir).remove()
  await (isUserDirectory(copy, path) ? storeInAttribute(name, path) : storeBeside(name, path)).remove()
}

/** The parent of a `local` or `hostPath` volume may be another volume. */
function isUserDirectory({ spec }: Copy, path: string): boolean {
  return spec.volumeName !== undefined && !path.endsWith(join('/agent/volumes', spec.volumeName))
}

/** A Unit's directory has a suffix while it is set aside. */
function counterName({ metadata, status }: Copy, path: string): string {
  const original = join(dirname(path), basename(path, status?.report?.suffix))
  return createHash('sha256').update(`${metadata.name}\n${original}`).digest('hex').slice(0, 16)
}

function storeOfAgent(name: string, dataDir: string): Store {
  return openRecords(dataDir, 'copyCounter', FORMAT).file(name)
}

function storeBeside(name: string, directory: string): Store {
  return openRecords(dirname(directory), 'adjacentCopyCounter', FORMAT).file(name)
}

/** Unprivileged containers cannot see the `trusted` namespace. The programs of the package attr may be absent. */
function storeInAttribute(name: string, directory: string): Store {
  const attribute = `trusted.flotilla.${name}`
  return {
    read: async () => {
      const text = await runOrThrow('getfattr', ['--only-values', '-n', attribute, directory], LIMITS).catch(
        () => undefined,
      )
      if (text === undefined) return undefined
      return parseRecord(`${directory} (${attribute})`, RECORD_TYPES.copyCounter, FORMAT, text).value
    },
    write: async (entry) => {
      if (changeDetections > 0) throw new Error('a backup or an export is checking for changes')
      const writing = runOrThrow('setfattr', ['-n', attribute, '-v', FORMAT.stringify(entry), directory], LIMITS)
      attributeWrites.add(writing)
      await writing.finally(() => attributeWrites.delete(writing))
      await syncDirectory(directory)
    },
    remove: async () => {
      await run('setfattr', ['-x', attribute, directory], LIMITS).catch(() => undefined)
    },
  }
}
