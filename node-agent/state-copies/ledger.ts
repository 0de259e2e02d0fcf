/** Stores the identity of each copy of Unit state on this machine, in one file per copy. */
import { mkdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { syncDirectory, writeDurable } from '../../lib/os/durable-file.ts'
import { listIfExists, readTextIfExists } from '../../lib/os/files.ts'

const Directory = z.object({
  /** Relative to /var/lib. */
  name: z.string(),
  /** Absent until the directory has been created. */
  id: z.string().optional(),
  inode: z.string().optional(),
  mountPoint: z.string().optional(),
  /** It was found only by its name, and may belong to a service of the host. Such a directory is never deleted. */
  isUnconfirmed: z.boolean().optional(),
})
export type Directory = z.output<typeof Directory>

const Entry = z.object({
  /** Also the name of the DataCopy. */
  name: z.string(),
  unitName: z.string(),
  directories: z.array(Directory),
  generation: z.int().optional(),
  isSuperseded: z.boolean().optional(),
  isLeftBehind: z.boolean().optional(),
  installedBy: z.string().optional(),
})
export type Entry = z.output<typeof Entry>

export interface Ledger {
  get(name: string): Entry | undefined
  list(): Entry[]
  /** Resolves once the entry is on disk. An unchanged entry is not written. */
  put(entry: Entry): Promise<void>
  remove(name: string): Promise<void>
}

export function ledgerDirectory(dataDir: string): string {
  return join(dataDir, 'agent', 'state-copies')
}

/** Undefined if the machine has no entry for the copy. */
export async function readEntry(directory: string, name: string): Promise<Entry | undefined> {
  const text = await readTextIfExists(join(directory, `${name}.json`))
  return text === undefined ? undefined : Entry.parse(JSON.parse(text))
}

/** The copy of a damaged file is reported as missing, and its directories are recorded as another copy. */
export async function openLedger(directory: string, log: Logger): Promise<Ledger> {
  const entries = new Map<string, Entry>()
  for (const file of await listIfExists(directory)) {
    if (!file.endsWith('.json')) continue
    try {
      const entry = Entry.parse(JSON.parse(await readFile(join(directory, file), 'utf8')))
      entries.set(entry.name, entry)
    } catch (err) {
      log.error({ err, file: join(directory, file) }, 'skipping an unreadable record of unit state')
    }
  }
  return {
    get: (name) => entries.get(name),
    list: () => [...entries.values()],
    put: async (entry) => {
      if (sameJson(entries.get(entry.name), entry)) return
      const created = await mkdir(directory, { recursive: true, mode: 0o700 })
      if (created) await syncDirectory(dirname(directory))
      await writeDurable(join(directory, `${entry.name}.json`), `${JSON.stringify(entry)}\n`, 0o600)
      entries.set(entry.name, entry)
    },
    remove: async (name) => {
      await rm(join(directory, `${name}.json`), { force: true })
      await syncDirectory(directory)
      entries.delete(name)
    },
  }
}
