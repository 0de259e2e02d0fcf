/**
 * The only code that erases a workload's directory; `test/checks/erasures.ts` enforces that. Unless a request names the
 * directory, the caller first lets its undo period (`undo-periods.ts`) pass.
 */
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { removeDurable, syncDirectory } from '../../lib/os/durable-file.ts'
import { listMountPoints } from '../../lib/os/mount-points.ts'

/**
 * - `Named`: a user's request has named the data.
 * - `Expired`: its undo period has passed.
 * - `DiskLow`: it is the oldest deleted data on a disk that is filling up.
 * - `Scratch`: its owner has opted out of the undo period.
 * - `Empty`: it has no files.
 * - `NeverUsed`: it is the copy of a transfer that no workload has written to.
 */
export type ErasureCause = 'Named' | 'Expired' | 'DiskLow' | 'Scratch' | 'Empty' | 'NeverUsed'

/** A mount point is emptied instead. Can be repeated after a crash. */
export async function eraseDirectory(path: string, cause: ErasureCause, log: Logger): Promise<void> {
  const mountPoints = await listMountPoints()
  if (mountPoints.includes(path)) await emptyDirectory(path)
  else await removeDurable(path)
  log.info({ path, cause }, 'erased a directory')
}

async function emptyDirectory(path: string): Promise<void> {
  for (const name of await readdir(path))
    if (name !== 'lost+found') await rm(join(path, name), { recursive: true, force: true })
  await syncDirectory(path)
}
