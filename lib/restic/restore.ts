/** Downloads a snapshot into a scratch directory. */
import { chmod, mkdir, realpath, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type BackupSource, sourceKey } from '../../crds/backup/volume-backup.ts'
import { runOrThrow } from '../os/command.ts'
import type { Repository } from './repository.ts'
import { type ResticOptions, restic } from './run.ts'
import { FIRST_PASS, readSnapshot } from './snapshots.ts'

const SYNC_TIMEOUT_MS = 600_000

export interface RestoreOptions extends Pick<ResticOptions, 'signal' | 'cacheDir' | 'onProgress'> {
  readonly snapshotID: string
  /** A snapshot of any other source is refused. */
  readonly source: BackupSource
  /** A scratch directory on the destination's file system. It is emptied first, and removed after a failure. */
  readonly staging: string
}

/**
 * Restores, verifies and syncs a snapshot. Each `restored` is a directory inside `staging`, ready to be renamed.
 * `original` comes from the repository, so it must not be trusted as a destination.
 */
export async function restoreSnapshot(
  repository: Repository,
  { snapshotID, source, staging, onProgress, ...options }: RestoreOptions,
): Promise<{ readonly original: string; readonly restored: string }[]> {
  const snapshot = await readSnapshot(repository, snapshotID, options)
  if (snapshot?.source !== sourceKey(source) || snapshot.method === FIRST_PASS)
    throw new Error(`the repository has no snapshot ${snapshotID} of ${sourceKey(source)}; choose another backup`)
  await rm(staging, { recursive: true, force: true })
  try {
    await mkdir(staging, { recursive: true, mode: 0o700 })
    const target = join(await realpath(staging), 'root')
    const args = ['restore', snapshotID, '--no-lock', '--verify', '--target', target]
    await restic(repository, args, { ...options, onProgress, onLine: () => {} })
    const isDump = snapshot.method === 'Dump'
    if (isDump) await chmod(target, 0o777)
    const entries = (isDump ? ['/'] : snapshot.paths).map((original) => ({
      original,
      restored: join(target, original),
    }))
    for (const { original, restored } of entries) {
      const real = await realpath(restored)
      if (join(real, '/') !== join(restored, '/') || !real.startsWith(target) || !(await stat(real)).isDirectory())
        throw new Error(`${original} is not a directory in snapshot ${snapshotID}; choose another backup`)
    }
    await runOrThrow('sync', ['-f', target], { timeoutMs: SYNC_TIMEOUT_MS, signal: options.signal })
    return entries
  } catch (error) {
    await rm(staging, { recursive: true, force: true })
    throw error
  }
}
