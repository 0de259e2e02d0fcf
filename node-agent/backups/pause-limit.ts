/** Keeps the pause of a replica that may be the primary too short to cause a failover. */
import { pauseLimitSeconds } from '../../crds/backup/backup-policy.ts'
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import { PRIMARY_ANNOTATION } from '../../crds/kubernetes/replicated-claims.ts'
import { ETCD_DATABASE, findDataFile } from './database-files.ts'
import type { Member } from './job.ts'

/** etcd's default election timeout of 1 s, less one heartbeat interval, one tick and a margin of 0.1 s each. */
const ETCD_PAUSE_SECONDS = 0.7

export async function choosePauseLimit(
  policy: Member['policy'] | undefined,
  status: BackupStatus | undefined,
  directories: readonly string[],
): Promise<number> {
  const limit = pauseLimitSeconds(policy, status)
  if (status?.maxPauseSeconds === undefined || policy?.maxPrimaryPauseSeconds !== undefined) return limit
  const etcdFiles = await Promise.all(directories.map((directory) => findDataFile(directory, ETCD_DATABASE)))
  return etcdFiles.some((file) => file !== undefined) ? ETCD_PAUSE_SECONDS : limit
}

export function describePrimaryLimit(seconds: number): string {
  return (
    `copying the changed files took longer than ${seconds} s, the limit for a member that may be the primary; ` +
    `make sure that the StatefulSet has a healthy standby and the annotation ${PRIMARY_ANNOTATION}, ` +
    'keep the volume on XFS or btrfs, or use a dump command; if the database tolerates a longer pause, ' +
    'allow it with maxPrimaryPauseSeconds and maxPauseSeconds in the BackupPolicy'
  )
}
