/** Keeps the ledger of the Unit state on this machine, and the DataCopies that describe it. */

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { aborted } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { findErasureCause } from '../data-copies/expiry.ts'
import type { DataCopies } from '../data-copies/index.ts'
import { TEXT } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'
import { REMOVAL_TIMEOUT_MS } from '../volume-transfers/state-paths.ts'
import { createGate, type StateGate } from './gate.ts'
import { type Inventory, recordInPlace, resolveDirectories } from './inventory.ts'
import { openLedger } from './ledger.ts'
import { containsFiles, type LocatedCopy, locate } from './locate.ts'
import { createStateLocks } from './locks.ts'
import { publishCopies, writeReport } from './publish.ts'
import { removeCopy } from './remove.ts'
import { searchForState } from './search.ts'

interface Options extends Pick<Inventory, 'client' | 'machineName' | 'log'> {
  readonly dataDir: string
  /** The DataCopies of this machine. */
  readonly records: Informer<DataCopy>
  readonly checkRollback?: DataCopies['checkRollback']
  readonly noteEarlyErasure?: (copy: Copy) => void
  readonly signal: AbortSignal
}

export interface StateCopies extends Runnable, StateGate, Pick<Informer<DataCopy>, 'subscribe'> {
  find(copyName: string): Promise<LocatedCopy | undefined>
  /**
   * Runs a transfer's renames. The directories that are in place before are recorded, so that they are found afterward.
   * With `installedBy`, those that are in place afterward are recorded as the result of that transfer.
   */
  rename(units: readonly Readonly<Unit>[], renames: () => Promise<void>, installedBy?: string): Promise<void>
}

const CHECK_MS = 60_000

export async function openStateCopies(options: Options): Promise<StateCopies> {
  const { client, machineName, dataDir, records, log, signal } = options
  const ledger = await openLedger(dataDir)
  const inventory: Inventory = { client, machineName, ledger, users: new Map(), ...createStateLocks(), log }
  const reports = createController({ name: 'unit state', reconcile: report(options, inventory), workers: 4, log })
  const removals = createController({
    name: 'discarded unit state',
    reconcile: remove(options, inventory),
    timeoutMs: REMOVAL_TIMEOUT_MS,
    // The DataCopy reports the failures.
    isHandled: () => true,
    log,
  })
  const reportAll = (): void => {
    for (const { unitName } of ledger.list()) reports.enqueue(unitName)
  }
  const onRecord = (key: string, previous?: Copy): void => {
    const record = records.get(key) ?? previous
    if (record?.spec.owner.kind !== 'Unit') return
    reports.enqueue(record.spec.owner.name)
    if (record.status?.role === 'Discarded') removals.enqueue(key)
  }
  let onSynced = (): void => {}
  const unitsKnown = new Promise<void>((resolve) => {
    onSynced = resolve
  })
  const search = await createSearch(dataDir, inventory, reportAll)
  return {
    name: 'unit state',
    ...createGate(inventory, { onChange: reports.enqueue, onSynced, signal }),
    subscribe: records.subscribe,
    find: async (copyName) => {
      const entry = ledger.get(copyName)
      return entry && locate(entry)
    },
    rename: (units, renames, installedBy) => {
      const names = units.map(({ metadata }) => metadata.name)
      return inventory
        .exclusively(names, () => recordRenames(units, renames, installedBy, inventory))
        .finally(reportAll)
    },
    start: async (stop) => {
      // Until both are known, a report could call a copy unused, and a deletion could take it from its unit.
      await Promise.race([Promise.all([records.ready, unitsKnown]), aborted(stop)])
      const unsubscribe = records.subscribe(onRecord)
      for (const record of records.list()) onRecord(keyOf(record))
      reportAll()
      await group('unit state', [reports, removals, ...search])
        .start(stop)
        .finally(unsubscribe)
    },
  }
}

async function recordRenames(
  units: readonly Readonly<Unit>[],
  renames: () => Promise<void>,
  installedBy: string | undefined,
  inventory: Inventory,
): Promise<void> {
  const stateful = units.filter((unit) => stateDirectories(unit).length > 0)
  for (const unit of stateful)
    if (await containsFiles(await resolveDirectories(unit))) await recordInPlace(unit, inventory)
  await renames()
  if (installedBy) for (const unit of stateful) await recordInPlace(unit, inventory, installedBy)
}

function report({ records, checkRollback }: Options, inventory: Inventory): Reconcile {
  return async ({ name }, { signal }) => {
    const own = records.inGroup(ownerKey, `unit/${name}`).filter(({ spec }) => !spec.inferred)
    const unanswered = own.filter(({ status }) => status?.checkID !== status?.report?.checkID)
    for (const record of unanswered) await checkRollback?.(record, signal)
    await publishCopies(name, own, inventory, signal)
    return own.length > 0 ? { requeueAfterMs: CHECK_MS } : DONE
  }
}

function remove({ records, dataDir, noteEarlyErasure }: Options, inventory: Inventory): Reconcile {
  return async ({ name: key }, { signal }) => {
    const record = records.get(key)
    if (record?.status?.role !== 'Discarded' || record.spec.inferred) return DONE
    if (record.status.report?.state === 'Removed') return DONE
    const cause = await findErasureCause(record, dataDir)
    if (cause === undefined) return { requeueAfterMs: CHECK_MS }
    try {
      await removeCopy(record, cause, inventory)
    } catch (error) {
      await writeReport(record, { message: `cannot delete it: ${errorMessage(error)}` }, inventory, signal)
      throw error
    }
    if (cause === 'DiskLow') noteEarlyErasure?.(record)
    await writeReport(record, { state: 'Removed', message: undefined }, inventory, signal)
    return DONE
  }
}

/** Only a machine that has run Units without a ledger is searched. On a new one, the directories belong to the host. */
async function createSearch(dataDir: string, inventory: Inventory, onFound: () => void): Promise<Runnable[]> {
  const marker = openRecord(dataDir, 'stateSearch', TEXT)
  if (existsSync(marker.path)) return []
  if (!existsSync(openRecord(dataDir, 'startedUnits', TEXT).path)) {
    await marker
      .write('')
      .catch((err: unknown) => inventory.log.warn({ err }, 'failed to create the ledger of unit state'))
    return []
  }
  const reconcile: Reconcile = async (_, { signal }) => {
    await searchForState(inventory, signal)
    onFound()
    // With these, the previous release would expire the sources of moves on its own after a rollback.
    await rm(join(dataDir, 'agent', 'objects', 'VolumeTransfer'), { recursive: true, force: true })
    await marker.write('')
    return DONE
  }
  const controller = createController({ name: 'search for unit state', reconcile, log: inventory.log })
  return [controller, createTrigger('first search', [], () => controller.enqueue('all'))]
}
