/** Keeps the completed VolumeBackups equal to the catalog. It only reads the repository, and takes no lock. */
import * as z from 'zod'
import { backupSourceKey, isFinished, UNIT_BACKUP_NAMESPACE, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { parseResult } from '../../../lib/domain/restic/output.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import type { Catalog } from './catalog.ts'
import { type Observation, observe, type Session } from './context.ts'

type Backup = Readonly<VolumeBackup>

/** Each takes a run of restic, during which imports wait. */
const MAX_MEASURED = 5
const Statistics = z.object({ total_size: z.number() })

export async function syncRecords(session: Session): Promise<Catalog> {
  const { client, backups, signal } = session
  // Read first: a backup that finishes during the listing must not be taken for one whose snapshot is gone.
  const settled = backups
    .list()
    .filter((record) => isFinished(record) || record.metadata.annotations?.[IMPORTED_SNAPSHOT])
  const observation = await observe(session)
  const { backups: valid, unsavedVerdicts } = observation.catalog
  const desired = valid.map((backup) => placeRecord(backup, session))
  await importMissing(desired, observation, session)

  const desiredKeys = new Set(desired.map(recordKey))
  const unsavedRejections = new Set(unsavedVerdicts.flatMap(({ rejected = [] }) => rejected))
  for (const record of settled) {
    const { name, namespace = '', uid = '' } = record.metadata
    const { phase, rejectedSnapshotIDs = [] } = record.status ?? {}
    if (rejectedSnapshotIDs.some((id) => unsavedRejections.has(id))) continue
    if (phase !== 'Failed' && !desiredKeys.has(recordKey(record)))
      await client.delete(VolumeBackup, name, { namespace, uid, signal }).catch(ignoreApiError(404, 409))
    else if (rejectedSnapshotIDs.length > 0) await patchBackupStatus(record, { rejectedSnapshotIDs: null }, session)
  }
  return observation.catalog
}

function recordKey({ metadata, status }: Backup): string {
  return `${metadata.namespace}/${status?.snapshotID ?? metadata.annotations?.[IMPORTED_SNAPSHOT]}`
}

/** The backups of a deleted namespace are mirrored where tenants cannot see them. */
function placeRecord(backup: Backup, { namespaces }: Session): Backup {
  const { namespace = '' } = backup.metadata
  const home = namespaces.get(namespace)
  if (home && !home.metadata.deletionTimestamp) return backup
  const metadata = { ...backup.metadata, namespace: UNIT_BACKUP_NAMESPACE }
  return { ...backup, metadata, spec: { source: { ...backup.spec.source, namespace } } }
}

/** One at a time and newest first, so that a client never takes an older backup for the newest. */
async function importMissing(desired: readonly Backup[], { records }: Observation, session: Session): Promise<void> {
  const { client, signal } = session
  const completed = records.filter(({ status }) => status?.phase === 'Completed')
  const existing = new Map(completed.map((record) => [recordKey(record), record]))
  // Their agents have yet to report which snapshot is theirs and, in release 0.3.0, whether it is consistent.
  const busySources = findBusySources(records)
  for (const backup of desired) {
    const { metadata, spec, status = {} } = backup
    const record = existing.get(recordKey(backup))
    if (record) {
      if (record.status?.series !== status.series) await patchBackupStatus(record, { series: status.series }, session)
    } else if (!busySources.has(backupSourceKey(backup))) {
      // A namespace that is being deleted, or has a quota, must not hold up the others.
      await client.create(VolumeBackup, { metadata, spec }, { signal }).catch(ignoreApiError(403, 404, 409, 422))
      await patchBackupStatus(backup, status, session)
    }
  }
}

function findBusySources(records: readonly Backup[]): Set<string> {
  return new Set(records.filter(({ status }) => status?.phase === 'Running').map(backupSourceKey))
}

/** Adds the size to some imported backups of release 0.3.0, which have no verdict that states it. */
export async function measureImports(session: Session): Promise<void> {
  const { repository, backups, cacheDir, log, signal } = session
  const unmeasured = backups
    .list()
    .filter(({ status }) => status?.phase === 'Completed' && status.totalBytes === undefined)
  for (const record of unmeasured.slice(0, MAX_MEASURED)) {
    const snapshotID = record.status?.snapshotID ?? ''
    if (!/^[0-9a-f]+$/.test(snapshotID)) continue
    try {
      const output = await restic(repository, ['stats', '--json', '--no-lock', snapshotID], { cacheDir, signal })
      await patchBackupStatus(record, { totalBytes: Statistics.parse(parseResult(output)).total_size }, session)
    } catch (error) {
      signal.throwIfAborted()
      log.warn({ err: error, snapshotID }, 'failed to read the size of a backup')
    }
  }
}

export async function patchBackupStatus(
  { metadata }: Backup,
  status: object,
  { client, signal }: Pick<Session, 'client' | 'signal'>,
): Promise<void> {
  const { name, namespace = '' } = metadata
  const patch = { namespace, type: 'merge', subresource: 'status', body: { status }, signal } as const
  await client.patch(VolumeBackup, name, patch).catch(ignoreApiError(404))
}
