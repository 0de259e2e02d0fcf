/** The tasks that write to the repository: storing verdicts, deleting expired snapshots, freeing space and verifying. */

import { BackupRepository, findDamage, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { findExpiredImages } from '../../../lib/domain/restic/images.ts'
import { recordTask } from '../../../lib/domain/restic/repository.ts'
import { ResticError, restic } from '../../../lib/domain/restic/run.ts'
import { saveVerdict } from '../../../lib/domain/restic/verdicts.ts'
import { batches } from '../../../lib/util/batches.ts'
import type { Catalog } from './catalog.ts'
import { observe, patchRepositoryStatus, type Session } from './context.ts'
import { isPostponed, type LockingTask } from './lock-wait.ts'
import type { Readers } from './readers.ts'
import { type Deletion, observeRetention, planDeletions } from './retention.ts'
import { describeVerification, verificationDueMs, verify } from './verification.ts'

export interface MaintenanceSession extends Session {
  /** The result of the latest listing. It only shows whether there is work; each write lists again. */
  readonly latestCatalog: Promise<Catalog>
  readonly readers: Readers
  /** Holds up new backups until the session ends, because restic needs its exclusive lock. False if one is running. */
  readonly tryLock: () => boolean
  readonly onSnapshotsChanged: () => void
}

const PRUNE_INTERVAL_MS = 86_400_000
const PRUNE_RETRY_MS = 3_600_000
/** Bounds the length of restic's command line. */
const FORGET_BATCH = 1_000
const DELETION_REFUSED = 'the storage refuses deletions; check its permissions, and whether it is append-only'

/** Runs the tasks that are due and possible now, and records their results in the repository's status. */
export async function maintain(session: MaintenanceSession): Promise<void> {
  const { client, signal } = session
  // The cache may not show yet that a verification has found damage.
  const read = (): Promise<BackupRepository> => client.get(BackupRepository, REPOSITORY_NAME, { signal })
  const object = await read()
  if (isActive(object, session) && Date.now() >= verificationDueMs(object) && session.tryLock())
    await runTask(
      'verification',
      session,
      () => verify(object, session),
      (cause) => describeVerification(object, cause),
    )
  await applyRetention(await read(), session)
}

/** A change of the URL starts another session. */
function isActive({ spec }: Readonly<BackupRepository>, { repository }: Session): boolean {
  return !spec.suspend && !spec.readOnly && spec.url === repository.url
}

async function applyRetention(object: Readonly<BackupRepository>, session: MaintenanceSession): Promise<void> {
  const { latestCatalog, readers, signal } = session
  const catalog = await latestCatalog.catch(() => undefined)
  if (catalog === undefined) {
    await runTask('retention', session, () => latestCatalog)
    return
  }
  if (!object.spec.readOnly && catalog.unsavedVerdicts.length > 0) {
    const isSaved = await runTask('retention', session, saveVerdicts)
    if (!isSaved) return
  }
  const mayDelete = isActive(object, session) && findDamage(object) === undefined
  const hasDeletions = mayDelete && findDeletions(catalog, session).length > 0
  if (!hasDeletions) await runTask('retention', session, () => latestCatalog)
  if (!mayDelete) return
  await readers.whileAbsent(signal, async (interruption) => {
    const interruptible = { ...session, signal: interruption }
    if (hasDeletions && session.tryLock()) {
      const isDeleted = await runTask('retention', interruptible, forgetExpired)
      if (!isDeleted) return
    }
    if (Date.now() >= pruneDueMs(object) && session.tryLock())
      await runTask('prune', interruptible, () => runDeletion(['prune'], interruptible))
  })
}

/**
 * Returns whether the task succeeded. An aborted or postponed task has no result, and remains due. `describe` adds fields
 * to the result, given the cause of a failure.
 */
function runTask(
  name: LockingTask,
  session: MaintenanceSession,
  work: (session: MaintenanceSession) => Promise<unknown>,
  describe: (cause: unknown) => object = () => ({}),
): Promise<boolean> {
  const patchStatus = async ({ status }: { status: Record<string, object> }, cause: unknown): Promise<void> => {
    const lockedSinceTime = await readLockedSince(name, cause, session)
    const isWaiting = lockedSinceTime !== null && isPostponed(lockedSinceTime, Date.now())
    const result = isWaiting ? {} : { ...status[name], ...describe(cause) }
    await patchRepositoryStatus(session, { status: { [name]: { ...result, lockedSinceTime } } })
    if (isWaiting) session.log.info({ task: name }, 'the backup repository is locked; its maintenance is postponed')
  }
  return recordTask(name, session.signal, () => work(session), patchStatus)
}

/** Null, which clears the field, unless the task has failed because of a lock. */
async function readLockedSince(name: LockingTask, cause: unknown, { client, signal }: Session): Promise<string | null> {
  if (!(cause instanceof ResticError && cause.reason === 'Locked')) return null
  const { status } = await client.get(BackupRepository, REPOSITORY_NAME, { signal })
  return status?.[name]?.lockedSinceTime ?? new Date().toISOString()
}

function pruneDueMs({ metadata, status }: Readonly<BackupRepository>): number {
  const { error, lastAttemptTime = metadata.creationTimestamp } = status?.prune ?? {}
  return Date.parse(lastAttemptTime ?? '') + (error ? PRUNE_RETRY_MS : PRUNE_INTERVAL_MS)
}

function findDeletions(catalog: Catalog, session: Session): Deletion[] {
  const loadedIds = new Set(session.images.list().map(({ spec }) => spec.id))
  // Expired backups of the server count until they are gone, so an interrupted deletion leaves none without its images.
  const images = findExpiredImages(catalog.imageSnapshots, catalog.serverSnapshots, loadedIds).map(
    ({ id, imageName }): Deletion => ({ snapshotID: id, reason: `no backup of the server needs ${imageName}` }),
  )
  return [...planDeletions(catalog, observeRetention(session)), ...images]
}

async function saveVerdicts(session: MaintenanceSession): Promise<void> {
  const { repository, cacheDir, signal } = session
  const { catalog } = await observe(session)
  for (const verdict of catalog.unsavedVerdicts) await saveVerdict(repository, verdict, { cacheDir, signal })
  session.onSnapshotsChanged()
}

async function forgetExpired(session: MaintenanceSession): Promise<void> {
  const deletions = findDeletions((await observe(session)).catalog, session)
  for (const batch of batches(deletions, FORGET_BATCH)) {
    // Logged first, because an interrupted restic may have deleted any of them.
    for (const deletion of batch) session.log.info(deletion, 'deleting a snapshot')
    await runDeletion(['forget', ...batch.map(({ snapshotID }) => snapshotID)], session)
  }
  // restic 0.18 exits with 0 even if it could not delete a snapshot.
  const remaining = findDeletions((await observe(session)).catalog, session)
  const remainingIDs = new Set(remaining.map(({ snapshotID }) => snapshotID))
  if (deletions.some(({ snapshotID }) => remainingIDs.has(snapshotID))) throw new Error(DELETION_REFUSED)
  session.onSnapshotsChanged()
}

async function runDeletion(args: readonly string[], { repository, cacheDir, signal }: Session): Promise<void> {
  // restic 0.14 would keep retrying, while backups wait.
  const onLine = (line: string): void => {
    if (line.startsWith('Remove(<') && /\(403\)|access denied/i.test(line)) throw new Error(DELETION_REFUSED)
  }
  await restic(repository, args, { cacheDir, isBackground: true, onLine, signal })
}
