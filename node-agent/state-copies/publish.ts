/** Creates the DataCopies of the ledger's entries, and reports what is on the disk. */
import { sourceFor, UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { type CopyReport, DataCopy } from '../../crds/machine/data-copy.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { diffReport, patchReport } from '../data-copies/report.ts'
import { hasOwnFiles, type Inventory } from './inventory.ts'
import { locate } from './locate.ts'
import { buildReport, isInPlace, learnRole, UNKNOWN_COPY } from './plan.ts'

/** `records` are the unit's DataCopies on this machine. */
export async function publishCopies(
  unitName: string,
  records: readonly Copy[],
  inventory: Inventory,
  signal: AbortSignal,
): Promise<void> {
  const { client, machineName, ledger, inspecting } = inventory
  const recordedNames = records.map(({ metadata }) => metadata.name)
  const unrecorded = ledger.list().filter((entry) => entry.unitName === unitName && !recordedNames.includes(entry.name))
  const publish = async (record: Copy): Promise<void> => {
    const report = await inspecting(unitName, () => inspect(record, inventory))
    await writeReport(record, { ...report, checkID: record.status?.checkID }, inventory, signal)
  }
  for (const record of records) if (record.status?.role !== 'Discarded') await publish(record)
  for (const { name } of unrecorded) {
    const draft = { metadata: { name }, spec: { owner: sourceFor({ name: unitName }), machineName } }
    await publish(await client.create(DataCopy, draft, { namespace: UNIT_BACKUP_NAMESPACE, signal }))
  }
}

async function inspect(record: Copy, inventory: Inventory): Promise<CopyReport> {
  const { ledger, users, log } = inventory
  const stored = ledger.get(record.metadata.name)
  if (stored === undefined) return { state: 'Missing', message: UNKNOWN_COPY, inUse: false, isEmpty: false }
  const entry = learnRole(stored, record)
  // A full disk must not stop the reports, because a discard waits for one.
  await ledger.put(entry).catch((err: unknown) => log.warn({ err }, 'failed to store the role of a copy, will retry'))
  const copy = await locate(entry)
  const inUse = isInPlace(copy) && users.get(entry.unitName)?.copyName === entry.name
  return buildReport(copy, inUse, inUse || (await hasOwnFiles(copy, inventory)))
}

/** Fields that are undefined in `report` are removed, and those that it omits are kept. */
export async function writeReport(
  record: Copy,
  report: CopyReport,
  { client }: Inventory,
  signal: AbortSignal,
): Promise<void> {
  const change = diffReport(record, report)
  if (change) await patchReport(client, record, change, signal)
}
