/** Runs the controllers of volume backups, and the caches that they share. */

import { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../crds/backup/backup-repository.ts'
import { backupTimeMs, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { Namespace } from '../../crds/kubernetes/index.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { findBackupRefusal } from '../../lib/domain/restic/repository.ts'
import { createRestoreTests } from '../restore-tests/index.ts'
import { advanceBackup, type Round } from './assign.ts'
import { createMaintenance } from './repository/index.ts'
import { scheduleBackups } from './schedule.ts'
import { type FleetCaches, isActive } from './subjects.ts'

interface Options extends ControllerDeps, FleetCaches {
  readonly client: ApiClient
  readonly dataDir?: string
}

const ALL = 'all'
/** Each key has its own backoff, so a backup that cannot be written does not hold up the schedule. */
const KEYS = { assignments: 'assignments', schedule: 'schedule' }
const POLL_MS = { idle: 30_000, active: 5_000 }

const byActivity = (backup: Readonly<VolumeBackup>): string | undefined => (isActive(backup) ? ALL : undefined)

export function createBackups(options: Options): Runnable {
  const { client, log } = options
  const informer = <K extends Kind>(kind: K) => createInformer({ client, kind, log })
  const repositories = informer(BackupRepository)
  const policies = informer(BackupPolicy)
  const backups = informer(VolumeBackup)
  const namespaces = informer(Namespace)
  const images = informer(LoadedImage)
  const context = { ...options, backups, policies }
  const assigned = () => backups.inGroup(byActivity, ALL).filter(({ status }) => status?.machineName)
  const maintenance = createMaintenance({
    ...options,
    repositories,
    policies,
    backups,
    namespaces,
    images,
    isIdle: () => assigned().length === 0,
    onUnlocked: () => controller.enqueue(KEYS.assignments),
  })
  const advanceBackups: Reconcile = async (_, { signal }) => {
    const repository = repositories.get(REPOSITORY_NAME)
    const active = backups.inGroup(byActivity, ALL).sort((a, b) => backupTimeMs(a) - backupTimeMs(b))
    const round: Round = {
      ...context,
      assigned: assigned(),
      busy: new Set(assigned().map(({ status }) => status?.machineName)),
      written: new Set(),
      refusal: findBackupRefusal(repository),
      isRepositoryLocked: maintenance.isLocked,
      signal,
    }
    // Unlike a loop, this continues after a failure.
    await forEachConcurrently(active, 1, (backup) => advanceBackup(backup, round))
    return active.length > 0 ? { requeueAfterMs: POLL_MS.active } : DONE
  }
  const schedule: Reconcile = async (_, { signal }) => {
    const repository = repositories.get(REPOSITORY_NAME)
    if (findBackupRefusal(repository) !== undefined || repository?.spec.suspend) return DONE
    const nextMs = await scheduleBackups(context, signal)
    return { requeueAfterMs: Math.min(Math.max(0, nextMs - Date.now()), POLL_MS.idle) }
  }
  const reconcile: Reconcile = (key, call) => (key.name === KEYS.schedule ? schedule : advanceBackups)(key, call)
  const controller = createController({ name: 'volume-backup', reconcile, log })
  const trigger = createTrigger('volume-backup trigger', [repositories, policies, backups], () => {
    for (const key of Object.values(KEYS)) controller.enqueue(key)
  })
  // The other controllers do not wait for these caches.
  const { ready: _, ...all } = group('backups', [
    repositories,
    policies,
    backups,
    namespaces,
    images,
    controller,
    trigger,
    maintenance,
    createRestoreTests({ ...context, repositories }),
  ])
  return all
}
