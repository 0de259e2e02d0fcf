/**
 * Tracks the retention of each volume in the repository's status. Comparing the result, instead of watching policies for
 * edits, delays every reduction: a new or deleted policy, a changed label, or a change while no controller ran.
 */
import { isDeepStrictEqual } from 'node:util'
import { serverRetention, volumeRetention } from '../../../crds/backup/backup-policy.ts'
import { REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import {
  effectiveRetention,
  KEEP_ALL,
  RETENTION_DELAY_MS,
  type Retention,
  type TrackedRetention,
  trackRetention,
} from '../../../crds/backup/retention.ts'
import { backupSourceKey, backupTimeMs } from '../../../crds/backup/volume-backup.ts'
import { distinctChanges } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { applyRules, findExpired } from '../../../lib/restic/expiry.ts'
import { SERVER_SOURCE } from '../../../lib/restic/snapshots.ts'
import type { Catalog } from './catalog.ts'
import { findSourceMetadata, patchRepositoryStatus, type RepositoryDeps } from './context.ts'

const POLL_MS = 600_000
/** Tracking begins together with a volume's first backup, whose time comes from another clock. */
const CLOCK_SKEW_MS = 5_000

export function createRetentionTracker(deps: RepositoryDeps): Runnable {
  const { client, log, repositories, policies, backups, claims, units } = deps
  const reconcile: Reconcile = async (_, { signal }) => {
    const object = repositories.get(REPOSITORY_NAME)
    if (object === undefined) return DONE
    const sources = currentRetentions(deps, Date.now())
    if (!isDeepStrictEqual(sources, object.status?.retention?.sources)) {
      const metadata = { resourceVersion: object.metadata.resourceVersion }
      await patchRepositoryStatus({ client, signal }, { metadata, status: { retention: { sources } } })
    }
    return { requeueAfterMs: POLL_MS }
  }
  const controller = createController({ name: 'backup-retention', reconcile, log })
  const hasBackups = (source: string): boolean => backups.groups(backupSourceKey).has(source)
  const changes = [
    repositories,
    policies,
    distinctChanges(backups, backupSourceKey),
    { subscribe: claims.subscribe, isRelevant: (key: string) => hasBackups(`pvc/${key}`) },
    { subscribe: units.subscribe, isRelevant: (key: string) => hasBackups(`unit/${key}`) },
  ]
  const trigger = createTrigger('backup-retention trigger', changes, () => controller.enqueue(REPOSITORY_NAME))
  return group('backup retention', [controller, trigger])
}

/** Includes the changes that the tracker has not stored yet. */
export function currentRetentions(deps: RepositoryDeps, nowMs: number): TrackedRetention[] {
  const stored = indexBySource(deps.repositories.get(REPOSITORY_NAME)?.status?.retention?.sources ?? [])
  const sources = [SERVER_SOURCE, ...deps.backups.groups(backupSourceKey).keys()].sort()
  return sources.map((source) => {
    const requested = requestedRetention(source, deps)
    const tracked = stored.get(source) ?? { source, requested, sinceTime: new Date(nowMs).toISOString() }
    return trackRetention(tracked, requested, nowMs)
  })
}

function requestedRetention(source: string, deps: RepositoryDeps): Retention {
  const policies = deps.policies.list()
  if (source === SERVER_SOURCE) return serverRetention(policies)
  return volumeRetention(policies, findSourceMetadata(source, deps))
}

function indexBySource(retentions: readonly TrackedRetention[]): Map<string, TrackedRetention> {
  return new Map(retentions.map((tracked) => [tracked.source, tracked]))
}

/** Returns the IDs of the snapshots to delete. Pure. */
export function planDeletions(catalog: Catalog, retentions: readonly TrackedRetention[], nowMs: number): string[] {
  const bySource = indexBySource(retentions)
  const findRetention = (source: string): Retention => {
    const tracked = bySource.get(source)
    return tracked ? effectiveRetention(tracked) : KEEP_ALL
  }
  // A backup from before the tracking, such as another fleet's, may have had any retention.
  const isProtected = (source: string, timeMs: number): boolean => {
    const sinceMs = Date.parse(bySource.get(source)?.sinceTime ?? '')
    return timeMs < sinceMs - CLOCK_SKEW_MS && nowMs < sinceMs + RETENTION_DELAY_MS
  }
  const volumes = findExpired(catalog.backups, findRetention, (backup) =>
    isProtected(backupSourceKey(backup), backupTimeMs(backup)),
  )
  const keptServers = applyRules(catalog.serverSnapshots, findRetention(SERVER_SOURCE), ({ timeMs }) => timeMs)
  const servers = catalog.serverSnapshots.filter(
    (each) => !keptServers.has(each) && !isProtected(SERVER_SOURCE, each.timeMs),
  )
  return [
    ...volumes.flatMap(({ status }) => status?.snapshotID ?? []),
    ...servers.map(({ id }) => id),
    ...catalog.leftoverIDs,
  ]
}
