/** Fills a staging directory from a backup. */

import { mkdir, realpath, rename, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { STATE_ROOT, stateDirectories } from '../../crds/backup/state-directories.ts'
import { sourceOf, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { loadRepository } from '../../lib/restic/repository.ts'
import { restoreSnapshot } from '../../lib/restic/restore.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { type Work, withRetries } from './work.ts'

/** For a Unit, `data` gets one directory for each state directory, named after its URL-encoded destination. */
export async function restoreBackup(staging: string, data: string, work: Work): Promise<void> {
  const { client, transfer, onProgress, signal } = work
  const { backupName = '', unitName } = transfer.spec
  const call = { namespace: transfer.metadata.namespace ?? '', signal }
  const backup = await withRetries(work, () => client.get(VolumeBackup, backupName, call))
  const repository = await withRetries(work, () => loadRepository(client, signal))
  const snapshot = { snapshotID: backup.status?.snapshotID ?? '', source: sourceOf(backup) }
  const scratch = join(staging, 'snapshot')
  const found = await restoreSnapshot(repository, { ...snapshot, staging: scratch, onProgress, signal })
  if (!unitName) return rename(found[0]?.restored ?? '', data)
  const arranged = join(scratch, '.arranged')
  await mkdir(arranged)
  const { dev } = await stat(staging)
  for (const name of stateDirectories(await withRetries(work, () => client.get(Unit, unitName, { signal })))) {
    const path = join(STATE_ROOT, name)
    const destination = await realpath(path).catch(() => path)
    const match = found.find(({ original }) =>
      [path, destination, join(STATE_ROOT, 'private', name)].includes(original),
    )
    if (match === undefined) continue
    if (((await statIfExists(destination))?.dev ?? dev) !== dev)
      throw new Error(`${path} cannot be replaced, because it is not on the file system of ${STATE_ROOT}`)
    await rename(match.restored, join(arranged, encodeURIComponent(destination)))
  }
  if ((await listIfExists(arranged)).length === 0)
    throw new Error('the backup has none of the state directories of the unit')
  await rename(arranged, data)
}
