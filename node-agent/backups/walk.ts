/** Queries the live directories of a volume with `find`, so that the agent's memory does not grow with their size. */
import { stat } from 'node:fs/promises'
import { run, runOrThrow } from '../../lib/os/command.ts'

export interface Survey {
  readonly entries: number
  readonly bytes: number
  /** The first few paths that belong to other file systems or btrfs subvolumes, which restic skips. */
  readonly mountPoints: readonly string[]
}

export const WALK_TIMEOUT_MS = 3_600_000
/** File timestamps lag behind the clock by up to one kernel tick. */
export const TICK_MS = 20
const FUTURE_MS = 60_000
const MAX_MOUNT_POINTS = 5
/** Prints the mount points, and then the totals. */
const SURVEY = String.raw`find "$1" -xdev -printf '%D %s %p\0' 2>/dev/null | tr '\n\0' '?\n' | awk -v device="$2" '
  { bytes += $2 }
  $1 != device && ++mounts <= ${MAX_MOUNT_POINTS} { sub(/^[^ ]+ [^ ]+ /, ""); print substr($0, 1, 200) }
  END { printf "%.0f %.0f", NR, bytes }'`

export async function survey(directories: readonly string[], signal: AbortSignal): Promise<Survey> {
  const total = { entries: 0, bytes: 0, mountPoints: [] as string[] }
  for (const directory of directories) {
    const { dev } = await stat(directory)
    const args = ['-c', SURVEY, 'survey', directory, String(dev)]
    const lines = (await runOrThrow('sh', args, { timeoutMs: WALK_TIMEOUT_MS, signal })).split('\n')
    const [entries, bytes] = (lines.pop() ?? '').split(' ')
    total.entries += Number(entries)
    total.bytes += Number(bytes)
    total.mountPoints.push(...lines)
  }
  return total
}

/** An expression for `find`. Times far ahead are from before the clock was set back, and are not recent changes. */
export function changedSince(sinceMs: number): string[] {
  const futureMs = Date.now() + FUTURE_MS
  return ['(', '-newerct', `@${sinceMs / 1_000}`, '!', '-newerct', `@${futureMs / 1_000}`, ')']
}

/** Returns the path of any entry that has changed. */
export async function findChange(
  directories: readonly string[],
  sinceMs: number,
  signal: AbortSignal,
): Promise<string | undefined> {
  const args = [...directories, '-xdev', ...changedSince(sinceMs), '-printf', '%p', '-quit']
  const { code, stdout } = await run('find', args, { timeoutMs: WALK_TIMEOUT_MS, signal })
  // find fails if an entry disappears during its walk.
  return stdout || (code === 0 ? undefined : directories[0])
}

/** Updates the ctime of the changed files, so that restic reads them again. */
export async function touchChanged(directories: readonly string[], sinceMs: number): Promise<void> {
  const touch = ['-type', 'f', '-execdir', 'touch', '-ach', '{}', '+']
  await run('find', [...directories, '-xdev', ...changedSince(sinceMs), ...touch], { timeoutMs: WALK_TIMEOUT_MS })
}

export async function syncFileSystems(directories: readonly string[], signal: AbortSignal): Promise<void> {
  await run('sync', ['-f', ...directories], { timeoutMs: WALK_TIMEOUT_MS, signal })
}

/** Returns a time such that every file that changes from now on has a later ctime. */
export async function syncForFirstPass(directories: readonly string[], signal: AbortSignal): Promise<number> {
  // Some file systems store whole seconds.
  const stats = await Promise.all(directories.map((directory) => stat(directory)))
  const resolutionMs = stats.some(({ ctimeMs }) => Number.isInteger(ctimeMs)) ? 1_000 : 1
  const startMs = Math.floor((Date.now() - TICK_MS) / resolutionMs) * resolutionMs - 1
  // A write through mmap updates the timestamps only if the page was clean. After this sync, a file that changes
  // therefore has a newer ctime, but further writes may not advance it.
  await syncFileSystems(directories, signal)
  return startMs
}
