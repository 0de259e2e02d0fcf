/**
 * The controllers of the backup repository. The catalog has its own, because a verification or prune can take hours, and
 * a restore must not wait that long for its backups to be listed.
 */

import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { isFinished } from '../../../crds/backup/volume-backup.ts'
import { distinctChanges } from '../../../lib/client/informer.ts'
import {
  type Controller,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../../lib/controller/controller.ts'
import { LeaderPausedError } from '../../../lib/controller/leader-gate.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { nextRunMs } from '../../../lib/domain/backups/schedule.ts'
import { loadRepository } from '../../../lib/domain/restic/repository.ts'
import { createImageBackups } from '../images/index.ts'
import { createCache } from './cache.ts'
import type { Catalog } from './catalog.ts'
import type { RepositoryDeps, Session } from './context.ts'
import { createKeptReasonWriter } from './kept-reasons.ts'
import { lockRetryAfterMs } from './lock-wait.ts'
import { maintain } from './maintenance.ts'
import { type Readers, watchReaders } from './readers.ts'
import { measureImports, syncRecords } from './records.ts'
import { createRetentionTracker } from './retention.ts'

const HOUR_MS = 3_600_000
const LISTING_RETRY_MS = 60_000
/** Lets the backups of one schedule finish first. */
const SETTLE_MS = 10_000

/** No backup may be assigned while `isLocked` returns true. */
export function createMaintenance(deps: RepositoryDeps): Runnable & { isLocked(): boolean } {
  const { client, log, repositories } = deps
  const cache = createCache(deps)
  const readers = watchReaders(deps)
  let latestCatalog: Promise<Catalog> | undefined
  let isLocked = false
  const openSession = async (signal: AbortSignal): Promise<Session> => {
    const repository = await loadRepository(client, signal)
    return { ...deps, repository, cacheDir: cache.directory, signal }
  }
  const onSnapshotsChanged = (): void => catalog.enqueue(REPOSITORY_NAME)
  const imageBackups = createImageBackups({
    ...deps,
    openSession,
    isLocked: () => isLocked,
    onFinished: onSnapshotsChanged,
  })
  const tryLock = (): boolean => {
    isLocked ||= deps.isIdle() && !imageBackups.isUploading()
    return isLocked
  }

  const reconcileCatalog: Reconcile = async (_, { signal }) => {
    if (repositories.get(REPOSITORY_NAME) === undefined) return DONE
    const session = await openSession(signal)
    latestCatalog = syncRecords(session)
    // The maintenance reports a failure, so that the status has one writer.
    const [listing] = await Promise.allSettled([latestCatalog])
    if (listing.status === 'rejected' && listing.reason instanceof LeaderPausedError) throw listing.reason
    maintenance.enqueue(REPOSITORY_NAME)
    if (listing.status === 'rejected') return { requeueAfterMs: LISTING_RETRY_MS }
    imageBackups.onListed(listing.value.imageSnapshots)
    await measureImports(session)
    return { requeueAfterMs: HOUR_MS }
  }
  const reconcileMaintenance: Reconcile = async (_, { signal }) => {
    const object = repositories.get(REPOSITORY_NAME)
    if (object === undefined || latestCatalog === undefined) return DONE
    try {
      await maintain({ ...(await openSession(signal)), latestCatalog, readers, tryLock, onSnapshotsChanged })
    } finally {
      isLocked = false
      deps.onUnlocked()
      imageBackups.onUnlocked()
    }
    const maintained = await client.get(BackupRepository, REPOSITORY_NAME, { signal })
    const nowMs = Date.now()
    const untilVerificationMs = nextRunMs(object.spec.verifySchedule, nowMs) - nowMs
    return { requeueAfterMs: Math.min(untilVerificationMs, lockRetryAfterMs(maintained, nowMs)) }
  }
  const catalog = createController({ name: 'backup-catalog', reconcile: reconcileCatalog, timeoutMs: HOUR_MS, log })
  const maintenance = createController({
    name: 'backup-repository',
    reconcile: reconcileMaintenance,
    timeoutMs: 24 * HOUR_MS,
    log,
  })
  const triggers = createTriggers(catalog, maintenance, readers, deps)
  const all = group('backup repository', [
    cache,
    readers,
    createRetentionTracker(deps),
    createKeptReasonWriter(deps),
    catalog,
    maintenance,
    imageBackups,
    ...triggers,
  ])
  return { ...all, isLocked: () => isLocked }
}

function createTriggers(
  catalog: Controller,
  maintenance: Controller,
  readers: Readers,
  deps: RepositoryDeps,
): Runnable[] {
  const { repositories, namespaces, backups } = deps
  const locations = [
    distinctChanges(repositories, ({ metadata }) => [metadata.uid, metadata.generation]),
    distinctChanges(namespaces, ({ metadata }) => [metadata.uid, metadata.deletionTimestamp]),
  ]
  const results = [
    distinctChanges(backups, (backup) => [isFinished(backup), backup.status?.totalBytes, backup.metadata.annotations]),
    distinctChanges(repositories, ({ status }) => status?.serverBackup?.lastSuccessTime),
  ]
  const conditions = [...readers.changes, distinctChanges(repositories, ({ status }) => status?.retention?.sources)]
  return [
    createTrigger('backup-catalog trigger', locations, () => catalog.enqueue(REPOSITORY_NAME)),
    createTrigger('backup-result trigger', results, () => catalog.enqueueAfter(REPOSITORY_NAME, SETTLE_MS)),
    createTrigger('backup-repository trigger', conditions, () => maintenance.enqueue(REPOSITORY_NAME)),
  ]
}
