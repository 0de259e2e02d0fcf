/** Deletes the directories of a copy that the controller has marked as discarded. Every step can be repeated. */

import { REPLACED_STATE_PREFIX } from '../../crds/machine/volume-transfer.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { overlaps, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, generationOf } from '../../lib/domain/data-copies/copies.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { listMountPoints } from '../../lib/os/mount-points.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { type ErasureCause, eraseDirectory } from '../data-copies/erase.ts'
import { renameAll } from '../volume-transfers/state-paths.ts'
import { hasOwnFiles, type Inventory, listUsedPaths, locateCopiesOf, resolveDirectories } from './inventory.ts'
import type { Directory, Entry } from './ledger.ts'
import { locate } from './locate.ts'
import { isInPlace, mayShare } from './plan.ts'

/** Directories are renamed first, so that a unit or a revert never finds a part of them. */
const DISCARDED = `${REPLACED_STATE_PREFIX}discarded`
const INSPECTION_TIMEOUT_MS = 10_000

/** A copy that has been used since the controller's decision stays in the ledger, and so gets a new record. */
export async function removeCopy(record: Copy, cause: ErasureCause, inventory: Inventory): Promise<void> {
  const { ledger, exclusively, log } = inventory
  const { name } = record.metadata
  const owners = [record.spec.owner.name]
  const hungUnits = await findHungUnits(record, inventory)
  if (hungUnits.includes(record.spec.owner.name)) throw new Error("the unit's state does not respond: check its disk")
  const detached = await exclusively(owners, () => detach(record, cause, hungUnits, inventory))
  if (detached === undefined) return
  for (const path of detached) await eraseDirectory(path, cause, log)
  await exclusively(owners, () => ledger.remove(name))
}

/** `detach` excludes all Units while it reads their directories, so it must not touch one that hangs. */
async function findHungUnits(record: Copy, inventory: Inventory): Promise<string[]> {
  const { ledger, users, inspecting } = inventory
  const hungUnits: string[] = []
  for (const unitName of new Set([...ledger.list().map((entry) => entry.unitName), ...users.keys()])) {
    const inspection = inspecting(unitName, async () => {
      const user = users.get(unitName)
      if (user) await resolveDirectories(user.unit)
      const copies = await locateCopiesOf(unitName, inventory)
      const discarded = copies.find(({ entry }) => entry.name === record.metadata.name)
      // The kernel answers lookups from its cache, but the rename needs the disk.
      for (const path of discarded?.paths ?? []) await syncDirectory(path)
    })
    if (!(await settlesWithin(inspection, scaledTimeout(INSPECTION_TIMEOUT_MS)))) hungUnits.push(unitName)
  }
  return hungUnits
}

/** Resolves with the paths that remain to be deleted, or with undefined if there is nothing more to do. */
async function detach(
  record: Copy,
  cause: ErasureCause,
  hungUnits: readonly string[],
  inventory: Inventory,
): Promise<string[] | undefined> {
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

  const mountPoints = await listMountPoints()
  for (const unitName of hungUnits) {
    if (listRecordedDirectories(unitName, inventory).some((other) => mayShare(other, copy, mountPoints)))
      throw new Error(`the state of ${unitName}, which may share its directories, does not respond: check that disk`)
  }
  const { unconfirmedPaths = [] } = copy
  if (unconfirmedPaths.length > 0)
    inventory.log.info({ copy: entry.name, paths: unconfirmedPaths }, 'keeping directories that may belong to the host')
  const needed = [...unconfirmedPaths, ...(await listNeededPaths(entry, hungUnits, inventory))]
  const own = copy.paths.filter((path) => !needed.some((other) => overlaps(path, other)))
  const nested = mountPoints.find((mountPoint) => own.some((path) => mountPoint.startsWith(`${path}/`)))
  if (nested) throw new Error(`a file system is mounted at ${nested}; unmount it, and the deletion continues`)
  const detached: string[] = []
  for (const path of own) {
    if (mountPoints.includes(path)) await eraseDirectory(path, cause, inventory.log)
    else detached.push(await markDiscarded(path))
  }
  return detached
}

/** Includes the directories that an installed unit names, even if nothing else is known about them. */
function listRecordedDirectories(unitName: string, { ledger, users }: Inventory): Directory[] {
  const recorded = ledger.list().flatMap((entry) => (entry.unitName === unitName ? entry.directories : []))
  const user = users.get(unitName)
  const named = user ? stateDirectories(user.unit) : []
  const unrecorded = named.filter((name) => !recorded.some((directory) => directory.name === name))
  return [...recorded, ...unrecorded.map((name) => ({ name }))]
}

/** A directory that several Units share is deleted with the last of their copies. */
async function listNeededPaths(entry: Entry, hungUnits: readonly string[], inventory: Inventory): Promise<string[]> {
  const others = inventory.ledger.list().filter((other) => other !== entry && !hungUnits.includes(other.unitName))
  const users = new Map([...inventory.users].filter(([unitName]) => !hungUnits.includes(unitName)))
  const located = await Promise.all(others.map(locate))
  return [...located.flatMap(({ paths }) => paths), ...(await listUsedPaths({ users }))]
}

async function markDiscarded(path: string): Promise<string> {
  const isInSetAsideParent = path.slice(0, path.lastIndexOf('/')).includes(REPLACED_STATE_PREFIX)
  if (path.endsWith(DISCARDED) || isInSetAsideParent) return path
  await renameAll([{ from: path, to: path + DISCARDED }])
  return path + DISCARDED
}
