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
import { backupSourceKey, backupTimeMs, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { distinctChanges } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { applyRules, explainRetention, selectExpired } from '../../../lib/domain/restic/expiry.ts'
import { selectRegularBackups } from '../../../lib/domain/restic/images.ts'
import { SERVER_SOURCE, type Snapshot } from '../../../lib/domain/restic/snapshots.ts'
import type { Catalog } from './catalog.ts'
import { findSourceMetadata, patchRepositoryStatus, type RepositoryDeps } from './context.ts'

type Backup = Readonly<VolumeBackup>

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
function currentRetentions(deps: RepositoryDeps, nowMs: number): TrackedRetention[] {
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

export interface RetentionState {
  /** By source. */
  readonly retentions: ReadonlyMap<string, TrackedRetention>
  readonly copies: readonly Copy[]
  readonly nowMs: number
}

export interface Deletion {
  readonly snapshotID: string
  readonly reason: string
  readonly source?: string
  readonly snapshotTime?: string | undefined
}

export function observeRetention(deps: RepositoryDeps): RetentionState {
  const nowMs = Date.now()
  return { retentions: indexBySource(currentRetentions(deps, nowMs)), copies: deps.copies.list(), nowMs }
}

/** Maps each completed backup to the reasons why it is kept. Pure. */
export function planKeptBackups(completed: readonly Backup[], state: RetentionState): Map<Backup, string[]> {
  return explainRetention(completed, {
    copies: state.copies,
    findRetention: (source) => findRetention(source, state),
    findProtection: (backup) =>
      isNewlyFound(backupSourceKey(backup), backupTimeMs(backup), state) ? 'found less than a day ago' : undefined,
  })
}

/** The snapshots to delete. Pure. */
export function planDeletions(catalog: Catalog, state: RetentionState): Deletion[] {
  const expire = (source: string, snapshotID: string, snapshotTime: string | undefined): Deletion => {
    const rules = Object.entries(findRetention(source, state)).map(([rule, count]) => `${rule}=${count}`)
    return { snapshotID, source, snapshotTime, reason: `expired under ${rules.join(', ')}` }
  }
  const volumes = selectExpired(planKeptBackups(catalog.backups, state)).flatMap((backup) => {
    const { snapshotID, snapshotTime } = backup.status ?? {}
    return snapshotID ? [expire(backupSourceKey(backup), snapshotID, snapshotTime)] : []
  })
  const keptServers = selectKeptServers(catalog.serverSnapshots, findRetention(SERVER_SOURCE, state))
  const servers = catalog.serverSnapshots
    .filter((snapshot) => !keptServers.has(snapshot) && !isNewlyFound(SERVER_SOURCE, snapshot.timeMs, state))
    .map(({ id, timeMs }) => expire(SERVER_SOURCE, id, new Date(timeMs).toISOString()))
  const leftovers = catalog.leftoverIDs.map((snapshotID) => ({ snapshotID, reason: 'not part of a valid backup' }))
  return [...volumes, ...servers, ...leftovers]
}

function selectKeptServers(snapshots: readonly Snapshot[], retention: Retention): Set<Snapshot> {
  const keep = (series: readonly Snapshot[]): Iterable<Snapshot> =>
    applyRules(series, retention, ({ timeMs }) => timeMs).keys()
  return new Set([...keep(snapshots), ...keep(selectRegularBackups(snapshots))])
}

function findRetention(source: string, { retentions }: RetentionState): Retention {
  const tracked = retentions.get(source)
  return tracked ? effectiveRetention(tracked) : KEEP_ALL
}

/** A backup from before the tracking, such as another fleet's, may have had any retention. */
function isNewlyFound(source: string, timeMs: number, { retentions, nowMs }: RetentionState): boolean {
  const sinceMs = Date.parse(retentions.get(source)?.sinceTime ?? '')
  return timeMs < sinceMs - CLOCK_SKEW_MS && nowMs < sinceMs + RETENTION_DELAY_MS
}
