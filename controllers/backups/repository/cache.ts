/** The leader's restic cache. It is created on first use, and removed when the leader stops. */
import { randomUUID } from 'node:crypto'
import { lstat, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { removeEarlierCaches } from '../../../lib/domain/restic/cache.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { aborted } from '../../../lib/time/clock.ts'
import type { RepositoryDeps } from './context.ts'

/** Releases up to 0.5.0 kept the cache in the temporary directory, and left it there if they were killed. */
const LEGACY_PREFIX = 'flotilla-restic-cache-'

export function createCache({
  dataDir,
  log,
}: Pick<RepositoryDeps, 'dataDir' | 'log'>): Runnable & { readonly directory: string | undefined } {
  const directory = dataDir === undefined ? undefined : join(dataDir, 'restic-cache', randomUUID())
  const warn = (err: unknown): void => log.warn({ err }, 'failed to remove a cache of restic')
  return {
    name: 'restic cache',
    directory,
    start: async (signal) => {
      if (directory === undefined) return aborted(signal)
      await removeEarlierCaches(directory).catch(warn)
      await removeLegacyCaches().catch(warn)
      await aborted(signal)
      // An interrupted restic may still be writing to it.
      await rm(directory, { recursive: true, force: true, maxRetries: 5 }).catch(warn)
    },
  }
}

/** The controllers of another fleet on this host recreate theirs. */
async function removeLegacyCaches(): Promise<void> {
  const names = (await listIfExists(tmpdir())).filter((name) => name.startsWith(LEGACY_PREFIX))
  for (const name of names) {
    const path = join(tmpdir(), name)
    const isOwn = (await lstat(path)).uid === process.getuid?.()
    if (isOwn) await rm(path, { recursive: true, force: true })
  }
}
