/** The backups and restore tests of a claim or Unit. */

import { isBackupOf } from '../../../../crds/backup/replica-backups.ts'
// Only types: the modules of the kinds load zod, which the page's Content-Security-Policy does not allow.
import type { RestoreTest } from '../../../../crds/backup/restore-test.ts'
import type { BackupSource, VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { usedBytes } from '../../../../crds/machine/volume-directories.ts'
import { collectionPath, RESTORE_TESTS } from '../../../../lib/client/resources.ts'
import { describeEmptiness, findSuddenlyEmpty } from '../../../../lib/domain/backups/empty-backups.ts'
import {
  findUnresolvedFailure,
  isTestFinished,
  lastTestSuccessTime,
  testHistory,
} from '../../../../lib/domain/backups/restore-test-history.ts'
import { formatBytes } from '../../../../lib/util/quantities.ts'
import { Actions } from '../components/actions.tsx'
import { timeColumn } from '../components/columns.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import type { Column } from '../components/table.tsx'
import { useObjects } from '../data/objects.ts'
import { userContext } from '../data/user-context.ts'
import { Ago, formatExactTime } from '../format/times.tsx'
import { nameOfKey, type ObjectName } from '../hrefs.ts'
import { KINDS } from '../kinds.ts'
import { backupActions } from './backup-actions.ts'
import { RecentTransfers } from './recent-transfers.tsx'
import { restoreActions } from './restore-backup.tsx'

export const backupTimeMs = ({ metadata, status }: VolumeBackup): number =>
  Date.parse(status?.snapshotTime ?? metadata.creationTimestamp ?? '')

/** Only a Unit has no namespace. */
export function toSource({ namespace, name }: ObjectName): BackupSource {
  return namespace
    ? { kind: 'PersistentVolumeClaim', namespace, name }
    : { kind: 'Unit', namespace: 'kube-system', name }
}

/** Newest first. */
export function findBackups(backups: readonly VolumeBackup[], source: BackupSource): VolumeBackup[] {
  return backups.filter((backup) => isBackupOf(backup, source)).sort((a, b) => backupTimeMs(b) - backupTimeMs(a))
}

export function lastTestSuccessMs(tests: readonly RestoreTest[], source: BackupSource): number | undefined {
  const time = lastTestSuccessTime(tests, source)
  return time === undefined ? undefined : Date.parse(time)
}

/** The size, last backup and last restore test of each claim, which the server's table does not have. */
export function useClaimColumns(isShown: boolean, namespace: string | undefined): Column[] {
  const { items: claims = [] } = useObjects(isShown ? collectionPath(KINDS.claim, namespace) : undefined)
  const { items: backups = [] } = useObjects<VolumeBackup>(
    isShown ? collectionPath(KINDS.backup, namespace) : undefined,
  )
  const { items: tests = [] } = useObjects<RestoreTest>(isShown ? collectionPath(RESTORE_TESTS, namespace) : undefined)
  const sizes = new Map(claims.map((claim) => [`${claim.metadata.namespace}/${claim.metadata.name}`, usedBytes(claim)]))
  const cell = (key: string) => (sizes.get(key) === undefined ? '' : formatBytes(sizes.get(key) ?? 0))
  const lastBackupMs = (key: string) =>
    findBackups(backups, toSource(nameOfKey(key)))
      .filter(({ status }) => status?.phase === 'Completed')
      .map(backupTimeMs)[0]
  const used = { title: 'Used', class: 'short', cell, order: (key: string) => -(sizes.get(key) ?? 0) }
  const tested = timeColumn('Restore tested', (key: string) => lastTestSuccessMs(tests, toSource(nameOfKey(key))))
  return isShown ? [used, timeColumn('Last backup', lastBackupMs), tested] : []
}

export function BackupsPanel({ object: { metadata } }: { readonly object: ApiObject }) {
  const source = toSource(metadata)
  const { items: backups } = useObjects<VolumeBackup>(collectionPath(KINDS.backup, source.namespace))
  if (backups === undefined) return null
  const ownBackups = findBackups(backups, source)
  const lastGood = findSuddenlyEmpty(ownBackups.filter(({ status }) => status?.phase === 'Completed'))
  const rows = ownBackups.map((backup) => [
    <Ago key="age" atMs={backupTimeMs(backup)} />,
    describeBackup(backup, lastGood.get(backup)),
    backup.status?.totalBytes === undefined ? '' : formatBytes(backup.status.totalBytes),
    <Actions key={backup.metadata.name} actions={restoreActions(backup)} />,
  ])
  return (
    <>
      <Panel title="Backups" aside={<Actions actions={backupActions(source, ownBackups)} />}>
        <RecentTransfers source={source} />
        <Grid columns={['Taken', 'Status', 'Size', '']} rows={rows} empty="No backups." />
        <BackupRefusal />
      </Panel>
      {rows.length > 0 && <RestoreTestResults source={source} />}
    </>
  )
}

/** Explains why there is no button to back up. */
export function BackupRefusal() {
  const refusal = userContext.value?.backupRefusal
  return refusal === undefined ? null : <p class="muted">Cannot back up: {refusal} as an administrator.</p>
}

function describeBackup(backup: VolumeBackup, lastGood: VolumeBackup | undefined): string {
  const { status } = backup
  if (lastGood) return `Completed, but it ${describeEmptiness(backup, lastGood)}`
  if (status?.phase !== 'Completed') return [status?.phase ?? 'Pending', status?.message].filter(Boolean).join(': ')
  return status.warnings?.length ? `${status.phase} with warnings: ${status.warnings.join('; ')}` : status.phase
}

function RestoreTestResults({ source }: { readonly source: BackupSource }) {
  const { items: tests } = useObjects<RestoreTest>(collectionPath(RESTORE_TESTS, source.namespace))
  if (tests === undefined) return null
  const successMs = lastTestSuccessMs(tests, source)
  const failure = findUnresolvedFailure(tests, source)?.status
  const running = testHistory(tests, source).find((test) => !isTestFinished(test))
  return (
    <Panel title="Restore tests">
      {successMs === undefined ? (
        <p>No restore test has succeeded yet.</p>
      ) : (
        <p>Last successful restore test: {formatExactTime(successMs)}</p>
      )}
      {running && <p role="status">A restore test is in progress: {running.status?.message ?? 'waiting to start'}</p>}
      {failure && <p role="status">The last restore test failed: {failure.message}</p>}
      {failure?.output && <pre>{failure.output}</pre>}
    </Panel>
  )
}
