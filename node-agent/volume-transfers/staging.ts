/** The directories in which copies are prepared. They survive a restart of the agent, so a copy can be resumed. */

import { chmod, mkdir, readlink, rm, symlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { newVolumeName, type TransferProgress } from '../../crds/machine/volume-transfer.ts'
import { STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { syncDirectory, syncFileSystem } from '../../lib/os/durable-file.ts'
import { findMountPoint, listMountPoints, resolveLinks } from '../../lib/os/mount-points.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { requireMountedDisk } from '../data-copies/disks.ts'
import { receiveImport } from './import/receive.ts'
import { copyVolume, findSourceDisk } from './move.ts'
import { restoreBackup } from './restore.ts'
import { findSecondDisk, withSpaceReserve } from './root-disk.ts'
import { resolveStatePath } from './state-paths.ts'
import type { ReceiverOptions, Work } from './work.ts'

/** A staging directory is on the file system of its destinations, or is a link to one that is. */
export function stagingRoots({ dataDir, machineName }: ReceiverOptions): { claim: string; unit: string } {
  return {
    claim: join(dataDir, 'agent', 'volumes', '.transfers'),
    unit: join(STATE_ROOT, `.flotilla-restores-${machineName}`),
  }
}

/** For a Unit, it contains one directory for each state directory, named after its URL-encoded path. */
export function stagedData(work: Work): string {
  const root = stagingRoots(work)[work.transfer.spec.unitName ? 'unit' : 'claim']
  return join(root, newVolumeName(work.transfer), 'data')
}

/** Fills `stagedData` from a backup, an upload or another machine, or leaves it empty, and flushes it to disk. */
export async function fillStaging(work: Work): Promise<TransferProgress> {
  const data = stagedData(work)
  const staging = dirname(data)
  const isFinal = work.transfer.status?.phase === 'Finishing'
  const progress: TransferProgress = {}
  await requireMountedDisk(staging, work)
  if (work.transfer.spec.unitName) await linkToStateDisk(staging, work)
  await mkdir(staging, { recursive: true, mode: 0o700 })
  if (work.transfer.spec.import) {
    Object.assign(progress, await receiveImport(staging, data, work))
  } else if (work.transfer.spec.backupName) {
    progress.note = await restoreBackup(staging, data, work)
  } else if (work.transfer.spec.empty) {
    await mkdir(data, { recursive: true })
    // Like a provisioned volume, it is writable for any container user.
    await chmod(data, 0o777)
  } else {
    if (await findSecondDisk(staging)) await copyVolume(data, isFinal, work)
    else progress.note = await copyToRootDisk(data, isFinal, work)
    progress.compared = isFinal
  }
  await syncFileSystem(staging, work.signal)
  return progress
}

/** Resolves with a warning if the data leaves a second disk. The status keeps it through the final pass. */
async function copyToRootDisk(data: string, isFinal: boolean, work: Work): Promise<string | undefined> {
  await withSpaceReserve(dirname(data), work.signal, (signal) => copyVolume(data, isFinal, { ...work, signal }))
  const sourceDisk = isFinal ? undefined : await findSourceDisk(data, work)
  if (sourceDisk === undefined) return undefined
  const source = `the disk at ${sourceDisk} on ${work.transfer.status?.sourceMachine}`
  return `warning: the data has moved from ${source} to the root disk of ${work.machineName}`
}

/** State directories are renamed into place, so those on a second disk are prepared on that disk. */
async function linkToStateDisk(staging: string, work: Work): Promise<void> {
  const mountPoints = await listMountPoints()
  const disks = new Set<string>()
  for (const name of work.transfer.status?.stateDirectories ?? []) {
    const path = await resolveLinks(await resolveStatePath(join(STATE_ROOT, name)))
    await requireMountedDisk(path, work)
    if (mountPoints.includes(path))
      throw new Error(`${path} is a mount point and cannot be replaced; keep the state in a directory below it`)
    disks.add(findMountPoint(path, mountPoints))
  }
  const [disk, otherDisk] = disks
  if (otherDisk) throw new Error(`the state directories must be on one file system, not on ${disk} and ${otherDisk}`)
  if (disk === undefined || disk === findMountPoint(await resolveLinks(STATE_ROOT), mountPoints)) return
  const target = join(disk, `.flotilla-restore-${basename(staging)}`)
  await mkdir(dirname(staging), { recursive: true, mode: 0o700 })
  await symlink(target, staging).catch(ignoreErrno('EEXIST'))
  await syncDirectory(dirname(staging))
  await mkdir(target, { recursive: true, mode: 0o700 })
}

export async function removeStagingDirectory(staging: string): Promise<void> {
  const target = await readlink(staging).catch(ignoreErrno('EINVAL', 'ENOENT'))
  if (target) await rm(target, { recursive: true, force: true })
  await rm(staging, { recursive: true, force: true })
}
