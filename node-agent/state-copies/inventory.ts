/** The copies of Unit state on this machine, and the Units that use them. */
import { randomBytes } from 'node:crypto'
import type { Logger } from 'pino'
import { backupNamePrefix, sourceFor } from '../../crds/backup/volume-backup.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { overlaps, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import type { Directory, Entry, Ledger } from './ledger.ts'
import { containsFiles, type DirectoryInUse, identify, type LocatedCopy, locate, resolveDirectory } from './locate.ts'
import type { StateLocks } from './locks.ts'
import { findActive, isStillNamed } from './plan.ts'

export interface Inventory extends StateLocks {
  readonly client: ApiClient
  readonly machineName: string
  readonly ledger: Ledger
  /** The stateful Units that are installed here or about to be, by name. */
  readonly users: Map<string, User>
  readonly log: Logger
}

export interface User {
  readonly unit: Readonly<Unit>
  /** Undefined while the unit waits for its state, and if that state is disposable. */
  readonly copyName?: string | undefined
  readonly directories?: readonly DirectoryInUse[]
}

interface Provenance {
  readonly installedBy?: string | undefined
  /** `Name` marks newly recorded directories as unconfirmed. `Use` confirms all that the unit names. */
  readonly evidence?: 'Name' | 'Use'
}

export function locateCopiesOf(unitName: string, { ledger }: Inventory): Promise<LocatedCopy[]> {
  const entries = ledger.list().filter((entry) => entry.unitName === unitName)
  return Promise.all(entries.map(locate))
}

export function resolveDirectories(unit: Readonly<Unit>): Promise<string[]> {
  return Promise.all(stateDirectories(unit).map(resolveDirectory))
}

/** The directories of all Units that are installed here. */
export async function listUsedPaths({ users }: Pick<Inventory, 'users'>): Promise<string[]> {
  const paths = await Promise.all([...users.values()].map(({ unit }) => resolveDirectories(unit)))
  return paths.flat()
}

/** False for an empty copy, and for directories that their unit has dropped and names again. */
export async function hasOwnFiles({ entry, paths }: LocatedCopy, { ledger, users }: Inventory): Promise<boolean> {
  const used = ledger.get(users.get(entry.unitName)?.copyName ?? '')
  const usedPaths = used === undefined || used.name === entry.name ? [] : (await locate(used)).paths
  return containsFiles(paths.filter((path) => !usedPaths.includes(path)))
}

export function createEntry(unitName: string, directories: Directory[]): Entry {
  const name = backupNamePrefix(sourceFor({ name: unitName })) + randomBytes(4).toString('hex')
  return { name, unitName, directories }
}

/** Stores the directories that are in place as a copy of the unit's state, unless they already are one. */
export async function recordInPlace(unit: Readonly<Unit>, inventory: Inventory, installedBy?: string): Promise<Entry> {
  const active = findActive(unit, await locateCopiesOf(unit.metadata.name, inventory))
  return recordAs(active?.entry, unit, inventory, { installedBy })
}

/** Like `recordInPlace`, for a caller that has already found the copy that is in place, or that there is none. */
export async function recordAs(
  active: Entry | undefined,
  unit: Readonly<Unit>,
  inventory: Inventory,
  { installedBy, evidence }: Provenance = {},
): Promise<Entry> {
  const unitName = unit.metadata.name
  const known = active ?? createEntry(unitName, [])
  // A directory that the unit no longer names becomes a copy of its own, so that its data stays visible.
  const dropped = known.directories.filter((directory) => directory.id !== undefined && !isStillNamed(directory, unit))
  if (dropped.length > 0) await inventory.ledger.put({ ...createEntry(unitName, dropped), isSuperseded: true })
  const directories: Directory[] = []
  for (const name of stateDirectories(unit)) {
    const identified = known.directories.find((directory) => directory.name === name && directory.id !== undefined)
    const directory = { ...(identified ?? (await identify(name, await resolveDirectory(name)))) }
    if (evidence === 'Use') delete directory.isUnconfirmed
    else if (!identified && (evidence === 'Name' || overlapsUnconfirmed(name, known))) directory.isUnconfirmed = true
    directories.push(directory)
  }
  const entry = { ...known, directories, ...(installedBy && { installedBy }) }
  await inventory.ledger.put(entry)
  return entry
}

function overlapsUnconfirmed(name: string, { directories }: Entry): boolean {
  return directories.some((other) => other.isUnconfirmed && other.id !== undefined && overlaps(name, other.name))
}
