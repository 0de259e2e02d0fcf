/** `flotilla volume list`. */
import type { BackupRepository } from '../../../crds/backup/backup-repository.ts'
import {
  type BackupSource,
  backupsOf,
  sourceKey,
  UNIT_BACKUP_NAMESPACE,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { age } from '../../../crds/kind/age.ts'
import type { PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import {
  BACKUP_POLICIES,
  BACKUP_REPOSITORIES,
  CLAIMS,
  RESTORE_TESTS,
  UNITS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { type Copy, copiesOf, findCopyProblems, newestFirst, ownerKey } from '../../../lib/data-copies/copies.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'
import { type ListOptions, list, listBackups, listIfAllowed, parseSource } from './backups.ts'
import { listCopies, readCopiesIfAllowed } from './copies.ts'
import { warnOfKeptCopy } from './kept-copies.ts'
import { summarizeVolumes, type VolumeFacts } from './volume-summaries.ts'

type Row = Readonly<Record<string, unknown>>

const VOLUME_FIELDS = ['volume', 'status', 'machine', 'size', 'backups', 'lastBackup']
const BACKUP_FIELDS = ['time', 'status', 'snapshot', 'method', 'size', 'keptBecause', 'message']
const COPY_FIELDS = ['copy', 'volume', 'machine', 'role', 'state', 'message']

/** Lists the backups of one volume, or all volumes, and then their copies. */
export async function listVolumes(session: Session, word: string | undefined, options: ListOptions): Promise<void> {
  const { api, out } = session
  if (word !== undefined) return await listOne(session, parseSource(word, options.namespace ?? api.namespace), options)
  const facts = await loadFacts(session, options.namespace)
  const rows = summarizeVolumes(facts)
  if (options.output) return await out.line(JSON.stringify(rows))
  if (rows.length === 0) return out.note('there are no volumes')
  const hasTests = rows.some((row) => row.lastRestoreTest !== undefined)
  await printTable(session, hasTests ? [...VOLUME_FIELDS, 'lastRestoreTest'] : VOLUME_FIELDS, rows)
  await printCopies(session, facts.copies, COPY_FIELDS)
}

async function listOne(session: Session, source: BackupSource, options: ListOptions): Promise<void> {
  const { out } = session
  const rows = backupsOf(await listBackups(session, source.namespace), source).map(summarizeBackup)
  if (options.output) return await out.line(JSON.stringify(rows))
  if (rows.length === 0) out.note(`${sourceKey(source)} has no backups`)
  else await printTable(session, BACKUP_FIELDS, rows)
  const fields = COPY_FIELDS.filter((field) => field !== 'volume')
  await printCopies(session, (await readCopiesIfAllowed(session, source)) ?? [], fields)
}

async function printCopies(session: Session, copies: readonly Copy[], fields: readonly string[]): Promise<void> {
  if (copies.length === 0) return
  const sorted = copies.toSorted((a, b) => ownerKey(a).localeCompare(ownerKey(b)) || newestFirst(a, b))
  const rows = sorted.map(({ metadata, spec, status }) => ({
    copy: metadata.name,
    volume: sourceKey(spec.owner),
    machine: spec.machineName,
    role: status?.role,
    state: status?.state,
    message: status?.message ?? '',
  }))
  await session.out.line('')
  await printTable(session, fields, rows)
  const owners = new Map(sorted.map((copy) => [ownerKey(copy), copy.spec.owner]))
  for (const owner of owners.values())
    if (findCopyProblems(copiesOf(copies, owner)).length > 0) await warnOfKeptCopy(session, owner)
}

async function printTable({ out }: Session, fields: readonly string[], rows: readonly object[]): Promise<void> {
  const columns = fields.map((field) => ({ name: field.replace(/[A-Z]/g, ' $&') }))
  const now = new Date()
  const table = rows.map((row) => ({ cells: fields.map((field) => formatCell(field, (row as Row)[field], now)) }))
  await out.write(tablePrinter(columns, { paint: out.paint }).print(table))
}

function formatCell(field: string, value: unknown, now: Date): string {
  if (value === undefined) return '<none>'
  if (field === 'size') return formatBytes(Number(value))
  if (field === 'lastBackup' || field === 'lastRestoreTest') return `${age(String(value), now)} ago`
  if (field === 'keptBecause' && Array.isArray(value)) return value.join(', ') || '<expired>'
  return String(value)
}

function summarizeBackup({ status = {} }: Readonly<VolumeBackup>): Row {
  return {
    time: status.snapshotTime ?? status.completionTime,
    status: status.phase,
    snapshot: status.snapshotID,
    method: status.method,
    size: status.totalBytes,
    message: status.message || (status.warnings ?? []).join('; '),
    copy: status.copy?.name,
    keptBecause: status.keptBecause,
  }
}

async function loadFacts(session: Session, wanted: string | undefined): Promise<VolumeFacts> {
  // A tenant sees the claims of their own namespace, and neither volumes nor Units.
  const everywhere = wanted ? undefined : await list<PersistentVolumeClaim>(session, CLAIMS).catch(ignoreApiError(403))
  const namespace = everywhere ? undefined : (wanted ?? session.api.namespace)
  const includesUnits = namespace === undefined || namespace === UNIT_BACKUP_NAMESPACE
  const [repository] = await listIfAllowed<BackupRepository>(session, BACKUP_REPOSITORIES, undefined)
  return {
    claims: everywhere ?? (await list(session, CLAIMS, namespace)),
    volumes: await listIfAllowed(session, VOLUMES, undefined),
    units: includesUnits ? await listIfAllowed(session, UNITS, undefined) : [],
    copies: (await listCopies(session, namespace).catch(ignoreApiError(403))) ?? [],
    backups: (await listBackups(session, namespace).catch(ignoreApiError(403, 404))) ?? [],
    restoreTests: await listIfAllowed(session, RESTORE_TESTS, namespace),
    policies: await listIfAllowed(session, BACKUP_POLICIES, undefined),
    repository,
    now: new Date(),
  }
}
