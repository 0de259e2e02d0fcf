/** Runs the uploads or the restores that are due, and records the outcome in the repository's status. */
import { randomInt } from 'node:crypto'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { type BackoffOptions, backoffMs } from '../../../lib/async/backoff.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { LeaderPausedError } from '../../../lib/controller/leader-gate.ts'
import { recordTask } from '../../../lib/domain/restic/repository.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { patchRepositoryStatus, type RepositoryDeps, type Session } from '../repository/context.ts'
import type { ImageJob } from './plan.ts'

/** A task's consecutive failures under this leader. */
export interface Failures {
  count: number
  imageIds: readonly string[]
}

interface ImageTask {
  readonly name: 'imageBackup' | 'imageRestore'
  readonly hasWork: boolean
  readonly jobs: readonly ImageJob[]
  /** Updated by `runTask`. */
  readonly failures: Failures
  readonly work: () => Promise<void>
}

type RunJob = (image: Readonly<LoadedImage>, machine: string, session: Session) => Promise<void>

/** Each attempt may transfer whole images. */
const RETRY: BackoffOptions = { firstMs: 60_000, maxMs: 3_600_000, jitter: 0 }
const JOB_TIMEOUT_MS = 6 * 3_600_000
const MAX_REPORTED_FAILURES = 2

/** After a failure, the task waits for its retry, which `flotilla backups enable` brings forward. */
export async function runTask(
  { name, hasWork, jobs, failures, work }: ImageTask,
  { client, repositories }: RepositoryDeps,
  signal: AbortSignal,
): Promise<Result> {
  const patchStatus = (body: object): Promise<void> => patchRepositoryStatus({ client, signal }, body)
  if (!hasWork) {
    if (repositories.get(REPOSITORY_NAME)?.status?.[name]?.error)
      await patchStatus({ status: { [name]: { error: null } } })
    return DONE
  }
  // The cache may not show the last failure yet.
  const { status } = await client.get(BackupRepository, REPOSITORY_NAME, { signal })
  const { error, lastAttemptTime = '' } = status?.[name] ?? {}
  const elapsedMs = Math.abs(Date.now() - Date.parse(lastAttemptTime))
  const imageIds = jobs.map(({ image }) => image.spec.id)
  // A new image must not wait for the backoff of another.
  if (!error || imageIds.some((id) => !failures.imageIds.includes(id))) failures.count = 0
  const remainingMs = retryDelayMs(failures) - elapsedMs
  if (error && remainingMs > 0) return { requeueAfterMs: remainingMs }
  if (await recordTask(name, signal, work, patchStatus)) return DONE
  failures.count += 1
  failures.imageIds = imageIds
  // The delay counts from the end of the attempt, which may have taken longer than the delay.
  await patchStatus({ status: { [name]: { lastAttemptTime: new Date().toISOString() } } })
  return { requeueAfterMs: retryDelayMs(failures) }
}

function retryDelayMs({ count }: Failures): number {
  return backoffMs(RETRY, Math.max(0, count - 1))
}

/** Plans again after each job, because one can take long. A failure does not hold up the other images. */
export async function runJobs(plan: () => ImageJob[], run: RunJob, session: Session): Promise<void> {
  const attemptedIds = new Set<string>()
  const findNext = (): ImageJob | undefined => plan().find(({ image }) => !attemptedIds.has(image.spec.id))
  const failures: string[] = []
  for (let job = findNext(); job !== undefined; job = findNext()) {
    const { image, machines } = job
    attemptedIds.add(image.spec.id)
    // A random choice spreads the load, and lets a retry get past a faulty machine.
    const machine = machines[randomInt(machines.length)] ?? ''
    try {
      await withDeadline(session.signal, JOB_TIMEOUT_MS, (signal) => run(image, machine, { ...session, signal }))
    } catch (error) {
      if (session.signal.aborted || error instanceof LeaderPausedError) throw error
      failures.push(`${image.spec.reference} on ${machine}: ${errorMessage(error)}`)
    }
  }
  if (failures.length > 0) throw new Error(abbreviateList(failures, MAX_REPORTED_FAILURES, '; '))
}
