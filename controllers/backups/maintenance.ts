/**
 * Maintains the repository: keeps the completed VolumeBackups equal to its snapshots, applies retention, frees space and
 * verifies it. The last three need restic's exclusive lock, so they run only while no backup does.
 */
import type { Logger } from 'pino'
import type { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME, type RepositoryTask } from '../../crds/backup/backup-repository.ts'
import { DEFAULT_RETENTION, type Retention } from '../../crds/backup/retention.ts'
import {
  BackupMethod,
  type BackupSource,
  backupNamePrefix,
  ClaimTemplate,
  isFinished,
  sourceFor,
  VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import type { Namespace } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { loadRepository, type Repository, recordTask } from '../../lib/restic/repository.ts'
import { lowPriority, restic } from '../../lib/restic/run.ts'
import { FIRST_PASS, listSnapshots, SERVER_SOURCE, type Snapshot } from '../../lib/restic/snapshots.ts'
import { nextRunMs } from './plan.ts'
import { findExpired } from './retention.ts'

/** Marks a VolumeBackup that describes an existing snapshot, instead of requesting one. */
export const IMPORTED = 'flotilla.dev/imported-snapshot'

interface Options {
  readonly client: ApiClient
  readonly log: Logger
  readonly repositories: Informer<BackupRepository>
  readonly policies: Informer<BackupPolicy>
  readonly backups: Informer<VolumeBackup>
  readonly namespaces: Informer<Namespace>
  readonly isIdle: () => boolean
  /** Undefined keeps all backups. */
  readonly retentionOf: (source: BackupSource | undefined) => Retention | undefined
  readonly onUnlocked: () => void
}

const HOUR_MS = 3_600_000
const RETRY_MS = 600_000
/** Lets the backups of one schedule finish first. */
const SETTLE_MS = 10_000
const MAX_FORGOTTEN = 1_000

export function createMaintenance(options: Options): Runnable & { isLocked(): boolean } {
  const { client, log, repositories, backups, namespaces } = options
  let isLocked = false
  const reconcile: Reconcile = async (_, { signal }) => {
    const object = repositories.get(REPOSITORY_NAME)
    if (object === undefined) return DONE
    const { metadata, spec, status = {} } = object
    const repository = await loadRepository(client, signal)
    const run = (...args: string[]) =>
      restic(repository, args, { signal, prefix: lowPriority(false), onLine: () => {} })
    const lock = () => (isLocked ||= !spec.suspend && options.isIdle())
    const task = (name: RepositoryTask, work: () => Promise<unknown>) =>
      recordTask(name, signal, work, (body) =>
        client.patch(BackupRepository, REPOSITORY_NAME, { type: 'merge', subresource: 'status', body, signal }),
      )
    const isDue = (name: RepositoryTask, next: (lastMs: number) => number): boolean => {
      const { error, lastAttemptTime = metadata.creationTimestamp } = status[name] ?? {}
      const lastMs = Date.parse(lastAttemptTime ?? '')
      return Date.now() >= Math.min(next(lastMs), error ? lastMs + HOUR_MS : Number.POSITIVE_INFINITY)
    }
    try {
      const isReachable = await task('retention', async () => {
        const forget = (ids: readonly string[]) => lock() && run('forget', ...ids).then(() => true)
        await applyRetention(repository, forget, options, signal)
      })
      if (isReachable && isDue('prune', (lastMs) => lastMs + 24 * HOUR_MS) && lock())
        await task('prune', () => run('prune'))
      const subset = spec.verifyDataPercent > 0 ? [`--read-data-subset=${spec.verifyDataPercent}%`] : []
      if (isDue('verification', (lastMs) => nextRunMs(spec.verifySchedule, lastMs)) && lock())
        await task('verification', () => run('check', ...subset))
      const verifyInMs = nextRunMs(spec.verifySchedule, Date.now()) - Date.now()
      return { requeueAfterMs: Math.min(isReachable ? HOUR_MS : RETRY_MS, verifyInMs) }
    } finally {
      isLocked = false
      options.onUnlocked()
    }
  }
  const controller = createController({ name: 'backup-repository', reconcile, timeoutMs: 24 * HOUR_MS, log })
  const changes = [
    distinctChanges(repositories, ({ metadata }) => metadata.generation),
    distinctChanges(namespaces, ({ metadata }) => metadata.uid),
  ]
  const results = [
    options.policies,
    distinctChanges(backups, isFinished),
    distinctChanges(repositories, ({ status }) => status?.serverBackup?.lastSuccessTime),
  ]
  const all = group('backup repository', [
    controller,
    createTrigger('backup-repository trigger', changes, () => controller.enqueue(REPOSITORY_NAME)),
    createTrigger('backup-retention trigger', results, () => controller.enqueueAfter(REPOSITORY_NAME, SETTLE_MS)),
  ])
  return { ...all, isLocked: () => isLocked }
}

/** `forget` returns false if it cannot run now. */
async function applyRetention(
  repository: Repository,
  forget: (ids: readonly string[]) => Promise<boolean> | false,
  options: Options,
  signal: AbortSignal,
): Promise<void> {
  const { client, backups, namespaces, retentionOf } = options
  // Read first: a backup that completes during the listing must not be taken for one whose snapshot is gone.
  const completed = backups.list().filter(({ status }) => status?.phase === 'Completed')
  const snapshots = await listSnapshots(repository, { signal })
  const records = (await client.list(VolumeBackup, { signal })).items
  const recorded = new Set(records.map(({ status }) => status?.snapshotID))
  const rejected = new Set(records.flatMap(({ status }) => status?.rejectedSnapshotIDs ?? []))
  const running = records.filter((backup) => backup.status?.phase === 'Running')
  const expired = snapshots.filter(({ id, method }) => method === FIRST_PASS || rejected.has(id))
  const valid = snapshots.filter((snapshot) => !expired.includes(snapshot))
  for (const key of new Set(valid.flatMap(({ source }) => source ?? []))) {
    const source = parseSourceKey(key)
    const own = valid.filter((snapshot) => snapshot.source === key)
    if (key === SERVER_SOURCE) expired.push(...findExpired(own, retentionOf(undefined) ?? DEFAULT_RETENTION))
    // The agent has not reported yet whether its snapshot is consistent.
    if (!source || running.some(({ spec }) => spec.source.name === source.name)) continue
    expired.push(...findExpired(own, retentionOf(source) ?? {}))
    if (namespaces.get(source.namespace))
      for (const snapshot of own.filter(({ id }) => !recorded.has(id))) await importSnapshot(snapshot, source, client)
  }
  const ids = expired.slice(0, MAX_FORGOTTEN).map(({ id }) => id)
  const forgotten = ids.length > 0 && (await forget(ids)) ? ids : []
  const remaining = new Set(snapshots.map(({ id }) => id).filter((id) => !forgotten.includes(id)))
  for (const { metadata, status } of completed) {
    const { name, namespace = '', uid = '' } = metadata
    if (!remaining.has(status?.snapshotID ?? ''))
      await client.delete(VolumeBackup, name, { namespace, uid, signal }).catch(ignoreApiError(404, 409))
  }
}

function parseSourceKey(key: string): BackupSource | undefined {
  const [, namespace, name] = /^(?:unit|pvc\/([^/]+))\/([^/]+)$/.exec(key) ?? []
  return name === undefined ? undefined : sourceFor({ namespace, name })
}

async function importSnapshot(snapshot: Snapshot, source: BackupSource, client: ApiClient): Promise<void> {
  const { namespace, ...spec } = source
  const name = backupNamePrefix(source) + snapshot.id
  const status = {
    phase: 'Completed',
    snapshotID: snapshot.id,
    snapshotTime: new Date(snapshot.timeMs).toISOString().replace(/\.\d+Z$/, 'Z'),
    machineName: snapshot.hostname,
    method: BackupMethod.safeParse(snapshot.method).data,
    claim: parseClaim(snapshot.claim),
  }
  const draft = { metadata: { name, namespace, annotations: { [IMPORTED]: snapshot.id } }, spec: { source: spec } }
  // A namespace that is being deleted, or has a quota, must not hold up the others.
  await client.create(VolumeBackup, draft).catch(ignoreApiError(403, 404, 409, 422))
  const patch = { namespace, type: 'merge', subresource: 'status', body: { status } } as const
  await client.patch(VolumeBackup, name, patch).catch(ignoreApiError(404))
}

function parseClaim(tag = '') {
  try {
    return ClaimTemplate.parse(JSON.parse(Buffer.from(tag, 'base64url').toString()))
  } catch {
    return undefined // the backup of a Unit
  }
}
