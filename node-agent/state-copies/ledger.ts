import * as z from 'zod'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { json } from '../records/formats.ts'
import { openRecords, type RecordDirectory } from '../records/store.ts'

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

function openEntries(dataDir: string): RecordDirectory<Entry> {
  return openRecords(dataDir, 'stateCopy', json(Entry, { endsWithNewline: true }))
}

/** Undefined if the machine has no entry for the copy. Rejects if the entry is damaged. */
export async function readEntry(dataDir: string, name: string): Promise<Entry | undefined> {
  const stored = await openEntries(dataDir).file(name).inspect()
  if (stored?.damage) throw stored.damage
  return stored?.value
}

/** The copy of a damaged file is reported as missing, and its directories are recorded as another copy. */
export async function openLedger(dataDir: string): Promise<Ledger> {
  const records = openEntries(dataDir)
  const entries = new Map((await records.readAll()).map((entry) => [entry.name, entry]))
  return {
    get: (name) => entries.get(name),
    list: () => [...entries.values()],
    put: async (entry) => {
      if (sameJson(entries.get(entry.name), entry)) return
      await records.file(entry.name).write(entry)
      entries.set(entry.name, entry)
    },
    remove: async (name) => {
      await records.file(name).remove()
      entries.delete(name)
    },
  }
}
