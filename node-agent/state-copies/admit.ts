/** Checks one Unit's state directories before it starts, and records them. */

import { sourceFor, UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isGlobal, parentName } from '../../crds/unit/unit-set.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { hasDurableState, stateDirectories, staysWithState } from '../../lib/domain/backups/state-directories.ts'
import { copiesOf } from '../../lib/domain/data-copies/copies.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import {
  createEntry,
  type Inventory,
  locateCopiesOf,
  recordAs,
  recordInPlace,
  resolveDirectories,
} from './inventory.ts'
import type { Entry } from './ledger.ts'
import { listDirectoriesInUse, listFilled, locate, readIdentity } from './locate.ts'
import { findActive, findExpected, findStartObstacle, isElsewhere, type StartFacts } from './plan.ts'

interface Request {
  readonly unit: Readonly<Unit>
  readonly online: boolean
  /** Whether systemd has the unit, and so may have created its directories. */
  readonly isInstalled: boolean
  readonly signal: AbortSignal
}

const SERVER_MS = 5_000

/** Resolves with the reason why the unit must wait, if there is one. */
export async function admit(request: Request, inventory: Inventory): Promise<string | undefined> {
  const { unit, online, isInstalled } = request
  const { machineName, users } = inventory
  const { name } = unit.metadata
  users.set(name, { unit })
  if (!hasDurableState(unit)) return undefined

  if (online && !isInstalled) await recordAbsence(unit, inventory)
  const copies = await locateCopiesOf(name, inventory)
  const isPinned = await findIsPinned(request, copies.length > 0, inventory)
  const location = online ? await findLocation(request, isPinned, inventory) : undefined
  const filled = await listFilled(stateDirectories(unit))
  const facts = { unit, machineName, isPinned, location, copies, filled }
  const obstacle = findStartObstacle(facts)
  if (obstacle) {
    // An older release may have run the unit here, and its writes must not go unnoticed.
    if (isInstalled && isElsewhere(facts) && filled.length > 0) await recordInPlace(unit, inventory)
    return obstacle
  }
  // A directory can disappear during this check, and must not then be recorded as a new, empty copy.
  const active = findActive(unit, copies)?.entry ?? (isInstalled ? undefined : acceptCopiedFiles(facts))
  const entry = await recordAs(active, unit, inventory, { evidence: 'Use' })
  const directories = await listDirectoriesInUse(entry)
  const { missing } = await locate(entry)
  if (missing) return missing.message
  users.set(name, { unit, copyName: entry.name, directories })
  return undefined
}

/** The controller has recorded state for an older agent on this machine, but the host has been reinstalled since. */
async function recordAbsence(unit: Readonly<Unit>, { ledger, machineName }: Inventory): Promise<void> {
  if (!staysWithState(unit) || isGlobal(unit.spec)) return
  const location = unit.status?.state
  if (location?.machineName !== machineName || location.copyName !== undefined) return
  if (ledger.list().some(({ unitName }) => unitName === unit.metadata.name)) return
  for (const path of await resolveDirectories(unit)) if (await readIdentity(path)) return
  const directories = stateDirectories(unit).map((name) => ({ name, id: 'unknown' }))
  await ledger.put(createEntry(unit.metadata.name, directories))
}

/** Files that replace the directories of an unloaded unit are the user's copy of them, as on a larger disk. */
function acceptCopiedFiles(facts: StartFacts): Entry | undefined {
  const expected = findExpected(facts)
  if (!expected?.missing || expected.suffix) return undefined
  if (!expected.displaced.every((name) => facts.filled.includes(name))) return undefined
  const directories = expected.entry.directories.map(({ name }) => ({ name }))
  return { ...expected.entry, directories }
}

/** Every instance of a Global unit has `failover: none`, so only its parent shows whether it waits on a new disk. */
async function findIsPinned(
  { unit, online, signal }: Request,
  hasCopies: boolean,
  { client }: Inventory,
): Promise<boolean> {
  if (!staysWithState(unit) || isStaticUid(uidOf(unit))) return false
  const name = isGlobal(unit.spec) ? parentName(unit) : undefined
  if (name === undefined || !online || hasCopies || !unit.status?.state?.copyName) return true
  const parent = await withDeadline(signal, SERVER_MS, (stop) => client.get(Unit, name, { signal: stop }))
  return parent.spec.failover === 'none'
}

/** A Unit that is created with `spec.machineName` reaches its machine before the controller has written its status. */
async function findLocation(
  { unit, signal }: Request,
  isPinned: boolean,
  { client }: Inventory,
): Promise<StartFacts['location']> {
  if (unit.status?.state || !isPinned) return unit.status?.state ?? {}
  const { name } = unit.metadata
  const query = { namespace: UNIT_BACKUP_NAMESPACE, fieldSelector: fieldEquals('spec.owner.name', name) }
  const listing = withDeadline(signal, SERVER_MS, (stop) => client.list(DataCopy, { ...query, signal: stop }))
  // An older server has no records.
  const records = copiesOf((await listing.catch(ignoreApiError(404)))?.items ?? [], sourceFor({ name }))
  const latest = records.find(({ status }) => status?.role === 'Current' || status?.reason === 'OwnerDeleted')
  if (latest === undefined) return {}
  const copyName = latest.spec.inferred ? undefined : latest.metadata.name
  return { machineName: latest.spec.machineName, copyName, generation: latest.status?.generation }
}
