/** Deletes the directories of a copy that the controller has marked as discarded. Every step can be repeated. */
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { overlaps } from '../../crds/backup/state-directories.ts'
import { REPLACED_STATE_PREFIX } from '../../crds/machine/volume-transfer.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { type Copy, generationOf } from '../../lib/data-copies/copies.ts'
import { removeDurable, syncDirectory } from '../../lib/os/durable-file.ts'
import { listMountPoints } from '../../lib/os/mount-points.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { renameAll } from '../volume-transfers/state-paths.ts'
import { hasOwnFiles, type Inventory, listUsedPaths } from './inventory.ts'
import type { Entry } from './ledger.ts'
import { locate } from './locate.ts'
import { isInPlace } from './plan.ts'

/** Directories are renamed first, so that a unit or a revert never finds a part of them. */
const DISCARDED = `${REPLACED_STATE_PREFIX}discarded`
const RECURSIVE = { recursive: true, force: true } as const
const INSPECTION_TIMEOUT_MS = 10_000

/** A copy that has been used since the controller's decision stays in the ledger, and so gets a new record. */
export async function removeCopy(record: Copy, inventory: Inventory): Promise<void> {
  const { ledger, exclusively, inspecting, log } = inventory
  const { name } = record.metadata
  const owners = [record.spec.owner.name]
  // `detach` reads the directories of all Units. If one of them hangs, this fails without blocking the others.
  for (const entry of ledger.list()) {
    const inspection = inspecting(entry.unitName, () => locate(entry)).catch(() => undefined)
    if (!(await settlesWithin(inspection, scaledTimeout(INSPECTION_TIMEOUT_MS))))
      throw new Error(
        `the state of ${entry.unitName}, which may share its directories, does not respond: check that disk`,
      )
  }
  const detached = await exclusively(owners, () => detach(record, inventory))
  if (detached === undefined) return
  for (const path of detached) await removeDurable(path)
  await exclusively(owners, () => ledger.remove(name))
  log.info({ copy: name, paths: detached }, 'removed a discarded copy of unit state')
}

/** Resolves with the paths that remain to be deleted, or with undefined if there is nothing more to do. */
async function detach(record: Copy, inventory: Inventory): Promise<string[] | undefined> {
  const { ledger, users } = inventory
  const entry = ledger.get(record.metadata.name)
  if (entry === undefined || users.get(entry.unitName)?.copyName === entry.name) return undefined
  if (!entry.isSuperseded && (entry.generation ?? 0) > generationOf(record)) return undefined
  const copy = await locate(entry)
  const { discard } = record.spec
  // An empty directory is only forgotten, because an administrator may have prepared its owner and mode.
  if (isInPlace(copy) && !discard && !record.status?.replacedBy) {
    if (!(await hasOwnFiles(copy, inventory))) await ledger.remove(entry.name)
    return undefined
  }

  const needed = await listNeededPaths(entry, inventory)
  const own = copy.paths.filter((path) => !needed.some((other) => overlaps(path, other)))
  const mountPoints = await listMountPoints()
  const nested = mountPoints.find((mountPoint) => own.some((path) => mountPoint.startsWith(`${path}/`)))
  if (nested) throw new Error(`a file system is mounted at ${nested}; unmount it, and the deletion continues`)
  const detached: string[] = []
  for (const path of own) {
    if (mountPoints.includes(path)) await emptyDirectory(path)
    else detached.push(await markDiscarded(path))
  }
  return detached
}

/** A directory that several Units share is deleted with the last of their copies. */
async function listNeededPaths(entry: Entry, inventory: Inventory): Promise<string[]> {
  const others = inventory.ledger.list().filter((other) => other !== entry)
  const located = await Promise.all(others.map(locate))
  return [...located.flatMap(({ paths }) => paths), ...(await listUsedPaths(inventory))]
}

async function markDiscarded(path: string): Promise<string> {
  const isInSetAsideParent = path.slice(0, path.lastIndexOf('/')).includes(REPLACED_STATE_PREFIX)
  if (path.endsWith(DISCARDED) || isInSetAsideParent) return path
  await renameAll([{ from: path, to: path + DISCARDED }])
  return path + DISCARDED
}

async function emptyDirectory(path: string): Promise<void> {
  for (const name of await readdir(path)) if (name !== 'lost+found') await rm(join(path, name), RECURSIVE)
  await syncDirectory(path)
}
