/** Finds the Unit state that an agent without a ledger has left on this machine. */

import { sourceFor, UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { affects, replacedStateSuffix, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { hasDurableState, overlaps, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { isDirectoryOpen } from '../../lib/os/open-directories.ts'
import { unitNameOf } from '../units/bound-units.ts'
import {
  createEntry,
  type Inventory,
  listUsedPaths,
  locateCopiesOf,
  recordAs,
  resolveDirectories,
} from './inventory.ts'
import type { Directory } from './ledger.ts'
import { containsFiles, identify, listSetAsideVersions } from './locate.ts'
import { findActive } from './plan.ts'

export async function searchForState(inventory: Inventory, signal: AbortSignal): Promise<void> {
  const { client, machineName, inspecting } = inventory
  const { items: units } = await client.list(Unit, { signal })
  const { items: transfers } = await client.list(VolumeTransfer, { namespace: UNIT_BACKUP_NAMESPACE, signal })
  await forEachConcurrently(units, 1, async (unit) => {
    const belongsElsewhere = isBoundByOwner(unit) && unit.spec.machineName !== machineName
    if (!hasDurableState(unit) || isTemplate(unitNameOf(unit)) || belongsElsewhere) return
    const owner = sourceFor({ name: unit.metadata.name })
    const foreignSuffixes = transfers.filter((transfer) => !affects(owner, transfer)).map(replacedStateSuffix)
    await inspecting(unit.metadata.name, async () => {
      await adoptUnused(unit, inventory)
      await adoptSetAside(unit, foreignSuffixes, inventory)
    })
  })
}

/** Replicas often have the same StateDirectory=, so a directory that a Unit uses here belongs to that Unit. */
async function adoptUnused(unit: Readonly<Unit>, inventory: Inventory): Promise<void> {
  const used = await listUsedPaths(inventory)
  const unused = (await resolveDirectories(unit)).filter((path) => !used.some((other) => overlaps(path, other)))
  if (!(await containsFiles(unused))) return
  // A service of the host, such as the distribution's PostgreSQL, can have a directory of the same name.
  for (const path of unused) if (await isDirectoryOpen(path)) return
  // That service may also be stopped.
  const active = findActive(unit, await locateCopiesOf(unit.metadata.name, inventory))
  await recordAs(active?.entry, unit, inventory, { evidence: 'Name' })
}

/** `foreignSuffixes` are those of the transfers of other Units. */
async function adoptSetAside(
  unit: Readonly<Unit>,
  foreignSuffixes: readonly string[],
  inventory: Inventory,
): Promise<void> {
  const unitName = unit.metadata.name
  const knownPaths = (await locateCopiesOf(unitName, inventory)).flatMap(({ paths }) => paths)
  const bySuffix = new Map<string | undefined, Directory[]>()
  for (const name of stateDirectories(unit)) {
    for (const { path, suffix } of await listSetAsideVersions(name)) {
      if (knownPaths.includes(path) || foreignSuffixes.includes(suffix ?? '')) continue
      const directory = await identify(name, path)
      if (directory.id) bySuffix.set(suffix, [...(bySuffix.get(suffix) ?? []), directory])
    }
  }
  for (const directories of bySuffix.values()) await inventory.ledger.put(createEntry(unitName, directories))
}
