/** `flotilla volume list`. */

import {
  type BackupSource,
  backupsOf,
  completedBackups,
  sourceKey,
  UNIT_BACKUP_NAMESPACE,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { age } from '../../../crds/kind/age.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import {
  BACKUP_POLICIES,
  BACKUP_REPOSITORIES,
  CLAIMS,
  DATA_COPIES,
  type ObjectOfType,
  RESTORE_TESTS,
  type ResourceType,
  UNITS,
  VOLUME_BACKUPS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { describeEmptiness, findSuddenlyEmpty } from '../../../lib/domain/backups/empty-backups.ts'
import { offerNewerCopy } from '../../../lib/domain/backups/restore-risks.ts'
import { copiesOf, findCopyProblems, newestFirst, ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'
import { type ListOptions, listBackups, resolveSource } from './backups.ts'
import { listCopies, readCopies } from './copies.ts'
import { summarizeVolumes, type VolumeFacts } from './volume-summaries.ts'

type Row = Readonly<Record<string, unknown>>

const VOLUME_FIELDS = ['volume', 'status', 'machine', 'size', 'backups', 'lastBackup']
const BACKUP_FIELDS = ['time', 'status', 'snapshot', 'method', 'size', 'keptBecause', 'message']
const COPY_FIELDS = ['copy', 'volume', 'machine', 'role', 'state', 'message']

/** Lists the backups of one volume, or all volumes, and then their copies. */
export async function listVolumes(
  session: Session,
  word: string | undefined,
  options: ListOptions & { readonly allNamespaces?: boolean },
): Promise<void> {
  const { out } = session
  if (word !== undefined && options.allNamespaces)
    throw new Error('--all-namespaces cannot be used with the name of a volume; use --namespace')
  if (word !== undefined) return await listOne(session, await resolveSource(session, word, options.namespace), options)
  const facts = await loadFacts(session, options.allNamespaces ? undefined : options.namespace)
  const rows = summarizeVolumes(facts)
  if (options.output) return await out.line(JSON.stringify(rows))
  if (rows.length === 0) return out.note('there are no volumes')
  const hasTests = rows.some((row) => row.lastRestoreTest !== undefined)
  await printTable(session, hasTests ? [...VOLUME_FIELDS, 'lastRestoreTest'] : VOLUME_FIELDS, rows)
  await printCopies(session, facts, COPY_FIELDS)
}

async function listOne(session: Session, source: BackupSource, options: ListOptions): Promise<void> {
  const { out } = session
  const backups = await listBackups(session, source.namespace)
  const empty = findSuddenlyEmpty(completedBackups(backups, source))
  const rows = backupsOf(backups, source).map((backup) => summarizeBackup(backup, empty.get(backup)))
  if (options.output) return await out.line(JSON.stringify(rows))
  if (rows.length === 0) out.note(`${sourceKey(source)} has no backups`)
  else await printTable(session, BACKUP_FIELDS, rows)
  const fields = COPY_FIELDS.filter((field) => field !== 'volume')
  const forbidden: ResourceType[] = []
  const copies = await unlessForbidden(readCopies(session, source), DATA_COPIES, forbidden)
  noteOmissions(session, forbidden)
  await printCopies(session, { copies, backups }, fields)
}

async function printCopies(
  session: Session,
  { copies, backups }: Pick<VolumeFacts, 'copies' | 'backups'>,
  fields: readonly string[],
): Promise<void> {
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
  for (const owner of owners.values()) {
    const own = copiesOf(copies, owner)
    if (findCopyProblems(own).length === 0) continue
    const offer = offerNewerCopy(completedBackups(backups, owner), own)
    if (offer) session.out.warn(offer)
  }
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

/** `lastWithData` is set if the backup is suddenly empty. */
function summarizeBackup(backup: Readonly<VolumeBackup>, lastWithData?: Readonly<VolumeBackup>): Row {
  const { status = {} } = backup
  const emptiness = lastWithData ? [`it ${describeEmptiness(backup, lastWithData)}`] : []
  const notes = status.message ? [status.message] : (status.warnings ?? [])
  return {
    time: status.snapshotTime ?? status.completionTime,
    status: status.phase,
    snapshot: status.snapshotID,
    method: status.method,
    size: status.totalBytes,
    message: [...emptiness, ...notes].join('; '),
    copy: status.copy?.name,
    keptBecause: status.keptBecause,
  }
}

async function loadFacts(session: Session, wanted: string | undefined): Promise<VolumeFacts> {
  const { api, signal } = session
  // A tenant sees the claims of their own namespace, and neither volumes nor Units.
  const everywhere = wanted ? undefined : await listObjects(api, CLAIMS, { signal }).catch(ignoreApiError(403))
  const namespace = everywhere ? undefined : (wanted ?? api.namespace)
  const includesUnits = namespace === undefined || namespace === UNIT_BACKUP_NAMESPACE
  if (!everywhere && !wanted)
    session.out.note(`showing only the namespace ${namespace}, because you may not list all claims`)
  const forbidden: ResourceType[] = []
  const read = <R extends ResourceType>(type: R, scope?: string): Promise<readonly ObjectOfType<R>[]> => {
    const listing = listObjects(api, type, { namespace: scope, signal }).then(({ items }) => items)
    return unlessForbidden(listing, type, forbidden)
  }
  const [repository] = await read(BACKUP_REPOSITORIES)
  const { items: claims } = everywhere ?? (await listObjects(api, CLAIMS, { namespace, signal }))
  const facts: VolumeFacts = {
    claims,
    volumes: await read(VOLUMES),
    units: includesUnits ? await read(UNITS) : [],
    copies: await unlessForbidden(listCopies(session, namespace), DATA_COPIES, forbidden),
    backups: await unlessForbidden(listBackups(session, namespace), VOLUME_BACKUPS, forbidden),
    restoreTests: await read(RESTORE_TESTS, namespace),
    policies: await read(BACKUP_POLICIES),
    repository,
    now: new Date(),
  }
  noteOmissions(session, forbidden)
  return facts
}

/** Adds `type` to `forbidden` if the user may not list it. */
async function unlessForbidden<T>(
  listing: Promise<readonly T[] | undefined>,
  type: ResourceType,
  forbidden: ResourceType[],
): Promise<readonly T[]> {
  try {
    return (await listing) ?? []
  } catch (error) {
    if (!isApiError(error, 403)) throw error
    forbidden.push(type)
    return []
  }
}

function noteOmissions({ out }: Session, forbidden: readonly ResourceType[]): void {
  if (forbidden.length === 0) return
  const kinds = forbidden.map(({ plural }) => plural).join(', ')
  const effect = forbidden.includes(BACKUP_POLICIES) ? '; overdue backups are not detected' : ''
  out.note(`not checked, because you may not list them: ${kinds}${effect}`)
}
