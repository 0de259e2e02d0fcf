/**
 * Backs up the loaded images that workloads need, and restores those that no machine has. Each has its own controller, so
 * that a restore does not wait for an upload. Without work, neither sets a timer, sends a request or runs restic.
 */
import { REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { distinctChanges } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { canReceiveCopy, lacksDocker } from '../../../lib/domain/images/holders.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { findImageSnapshot } from '../../../lib/domain/restic/images.ts'
import type { Snapshot } from '../../../lib/domain/restic/snapshots.ts'
import type { RepositoryDeps, Session } from '../repository/context.ts'
import { findStaleBackupStatuses, type ImageJob, planRestores, planUploads } from './plan.ts'
import { restoreImage } from './restore.ts'
import { type Failures, runJobs, runTask } from './task.ts'
import { refreshStatuses, uploadImage, writeStatuses } from './upload.ts'

interface Options extends RepositoryDeps {
  readonly openSession: (signal: AbortSignal) => Promise<Session>
  /** Whether the maintenance needs restic's exclusive lock. */
  readonly isLocked: () => boolean
  /** Called when the catalog may be outdated, and the maintenance can continue. */
  readonly onFinished: () => void
}

export interface ImageBackups extends Runnable {
  isUploading(): boolean
  onListed(imageSnapshots: readonly Snapshot[]): void
  onUnlocked(): void
}

const TIMEOUT_MS = 24 * 3_600_000
/** Batches the images of one apply, and gives machines time to report a load. */
const SETTLE_MS = 2_000

export function createImageBackups(options: Options): ImageBackups {
  const { log, repositories, images, machines, openSession } = options
  /** From the catalog. It only shows whether there is work; each write lists again. */
  let listed: readonly Snapshot[] | undefined
  let isUploading = false
  const backupFailures: Failures = { count: 0, imageIds: [] }
  const restoreFailures: Failures = { count: 0, imageIds: [] }

  const findUploads = (): ImageJob[] => {
    const spec = repositories.get(REPOSITORY_NAME)?.spec
    return !spec || spec.suspend || spec.readOnly ? [] : planUploads(images.list(), machines.list())
  }
  const backUp = async (signal: AbortSignal): Promise<void> => {
    isUploading = !options.isLocked()
    try {
      const session = await openSession(signal)
      const snapshots = await refreshStatuses(session)
      const plan = (): ImageJob[] => findUploads().filter(({ image }) => !findImageSnapshot(snapshots, image.spec.id))
      if (isUploading) await runJobs(plan, uploadImage, session)
    } finally {
      isUploading = false
      listed = undefined
      options.onFinished()
    }
  }
  const reconcileBackups: Reconcile = async (_, { signal }) => {
    if (repositories.get(REPOSITORY_NAME) === undefined) {
      await writeStatuses([], { ...options, signal })
      return DONE
    }
    const hasStaleStatuses = listed !== undefined && findStaleBackupStatuses(images.list(), listed).length > 0
    if (options.isLocked() && !hasStaleStatuses) return DONE
    const jobs = findUploads()
    const hasWork = hasStaleStatuses || jobs.length > 0
    const work = (): Promise<void> => backUp(signal)
    return await runTask({ name: 'imageBackup', hasWork, jobs, failures: backupFailures, work }, options, signal)
  }
  const reconcileRestores: Reconcile = async (_, { signal }) => {
    if (repositories.get(REPOSITORY_NAME) === undefined) return DONE
    const plan = (): ImageJob[] => planRestores(images.list(), machines.list())
    const work = async (): Promise<void> => runJobs(plan, restoreImage, await openSession(signal))
    const jobs = plan()
    const hasWork = jobs.length > 0
    return await runTask({ name: 'imageRestore', hasWork, jobs, failures: restoreFailures, work }, options, signal)
  }
  const controllers = [
    createController({ name: 'image-backup', reconcile: reconcileBackups, timeoutMs: TIMEOUT_MS, log }),
    createController({ name: 'image-restore', reconcile: reconcileRestores, timeoutMs: TIMEOUT_MS, log }),
  ]
  const enqueue = (): void => {
    for (const controller of controllers) controller.enqueueAfter(REPOSITORY_NAME, SETTLE_MS)
  }
  const changes = [
    images,
    distinctChanges(repositories, ({ spec, status }) => [spec, status?.imageBackup, status?.imageRestore]),
    distinctChanges(machines, (machine) => [
      machine.status?.loadedImages,
      isMachineReady(machine),
      lacksDocker(machine),
      canReceiveCopy(machine, {}),
    ]),
  ]
  return {
    ...group('image backups', [...controllers, createTrigger('image-backup trigger', changes, enqueue)]),
    isUploading: () => isUploading,
    onListed: (imageSnapshots) => {
      listed = imageSnapshots
      enqueue()
    },
    onUnlocked: enqueue,
  }
}
