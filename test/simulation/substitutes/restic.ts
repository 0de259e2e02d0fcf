/** A backup repository whose snapshots are instantaneous, and are never pruned. */
import { join } from 'node:path'
import type { BackupStatus } from '../../../crds/backup/volume-backup.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import type { RestoredDirectory } from '../../../lib/domain/restic/restore.ts'
import { aborted } from '../../../lib/time/clock.ts'
import { formatSnapshotTime, type Job } from '../../../node-agent/backups/job.ts'
import { activeFleet } from '../fleet/active.ts'
import { elapse, kernel, rejectUnmodeled } from '../runtime/kernel.ts'
import { randomBytes } from './crypto.ts'

const TRANSFER_MS = 500

export async function takeBackups({ members, setID }: Job): Promise<BackupStatus[]> {
  const setMembers = members.map(({ name }) => name).sort()
  const snapshotTime = formatSnapshotTime(Date.now())
  const statuses = members.map(({ target: { directories, series } }): BackupStatus => {
    const snapshotID = randomBytes(32).toString('hex')
    const saved = directories.map((path) => ({ path, files: kernel.current.disk.readFiles(path) }))
    activeFleet.snapshots.set(snapshotID, saved)
    return { snapshotID, snapshotTime, totalBytes: JSON.stringify(saved).length, series, setID, setMembers }
  })
  await elapse(TRANSFER_MS)
  for (const { target } of members) await target.checkNotReplaced()
  return statuses
}

export async function restoreSnapshot(
  _repository: unknown,
  { snapshotID, staging }: { readonly snapshotID: string; readonly staging: string },
): Promise<RestoredDirectory[]> {
  await elapse(TRANSFER_MS)
  const saved = activeFleet.snapshots.get(snapshotID)
  if (saved === undefined) throw new Error(`the repository has no snapshot ${snapshotID}`)
  const { disk } = kernel.current
  disk.remove(staging)
  for (const { path, files } of saved) disk.replaceFiles(join(staging, path), files)
  return saved.map(({ path }) => ({ original: path, restored: join(staging, path) }))
}

/** The repository has no locks, so there is nothing to unlock. */
export async function restic(_repository: unknown, [command]: readonly string[]): Promise<void> {
  if (command !== 'unlock') rejectUnmodeled(`restic ${command}`)
}

export function createMaintenance(): Runnable & { isLocked(): boolean } {
  return { name: 'backup repository', start: aborted, isLocked: () => false }
}

/** The server uploads no backups of itself; `Storage` takes them. */
export class RepositoryManager {
  readonly run = aborted
}
