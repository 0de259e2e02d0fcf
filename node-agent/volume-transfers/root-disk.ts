/** Protects the disk that the operating system and the other applications of a machine depend on. */
import { stat } from 'node:fs/promises'
import { childController } from '../../lib/async/abort.ts'
import { STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { findMountPoint, listMountPoints, resolveLinks } from '../../lib/os/mount-points.ts'
import { watchSpace } from '../backups/staging/scratch.ts'

const NO_ROOM = 'the data would fill the root disk; free space there, mount a second disk, or choose another machine'

/** The mount point of `path`. Undefined on the root disk, which includes a separate file system for /var. */
export async function findSecondDisk(path: string): Promise<string | undefined> {
  const mountPoint = findMountPoint(await resolveLinks(path), await listMountPoints())
  const { dev } = await stat(mountPoint)
  const system = await Promise.all([stat('/'), stat(STATE_ROOT)])
  return system.some((stats) => stats.dev === dev) ? undefined : mountPoint
}

/** Aborts `write`, and rejects, when the file system of `directory` runs low on space. */
export async function withSpaceReserve(
  directory: string,
  signal: AbortSignal,
  write: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const stop = childController(signal)
  const watch = await watchSpace(directory, () => stop.abort(new Error(NO_ROOM)))
  try {
    await write(stop.signal)
  } catch (error) {
    throw stop.signal.aborted ? stop.signal.reason : error
  } finally {
    clearInterval(watch)
    stop.abort()
  }
}
