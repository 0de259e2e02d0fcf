/** Writes to each completed VolumeBackup why it is kept, because a tenant cannot read all that retention depends on. */
import { isDeepStrictEqual } from 'node:util'
import { REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { distinctChanges } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { describeNeedForBackup } from '../../../lib/domain/restic/expiry.ts'
import type { RepositoryDeps } from './context.ts'
import { patchBackupStatus } from './records.ts'
import { observeRetention, planKeptBackups } from './retention.ts'

/** For the protection of imported backups, which ends without a write. */
const POLL_MS = 600_000

export function createKeptReasonWriter(deps: RepositoryDeps): Runnable {
  const { client, log, repositories, backups, copies } = deps
  const reconcile: Reconcile = async (_, { signal }) => {
    if (repositories.get(REPOSITORY_NAME) === undefined) return DONE
    const completed = backups.list().filter(({ status }) => status?.phase === 'Completed')
    for (const [backup, keptBecause] of planKeptBackups(completed, observeRetention(deps))) {
      if (!isDeepStrictEqual(keptBecause, backup.status?.keptBecause))
        await patchBackupStatus(backup, { keptBecause }, { client, signal })
    }
    return { requeueAfterMs: POLL_MS }
  }
  const controller = createController({ name: 'backup-reasons', reconcile, log })
  const changes = [
    distinctChanges(repositories, ({ status }) => status?.retention?.sources),
    distinctChanges(backups, ({ metadata, status }) => status?.phase === 'Completed' && metadata.resourceVersion),
    distinctChanges(copies, describeNeedForBackup),
  ]
  const trigger = createTrigger('backup-reasons trigger', changes, () => controller.enqueue(REPOSITORY_NAME))
  return group('backup reasons', [controller, trigger])
}
