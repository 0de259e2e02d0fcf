/** The directories in which copies are prepared. They survive a restart of the agent, so a copy can be resumed. */

import { chmod, mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { STATE_ROOT } from '../../crds/backup/state-directories.ts'
import { newVolumeName, type TransferProgress } from '../../crds/machine/volume-transfer.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { requireMountedDisk } from '../data-copies/disks.ts'
import { receiveImport } from './import/receive.ts'
import { copyVolume } from './move.ts'
import { restoreBackup } from './restore.ts'
import type { ReceiverOptions, Work } from './work.ts'

const FLUSH_TIMEOUT_MS = 1_800_000

/** Each is on the file system of its destinations. */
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
    await copyVolume(data, isFinal, work)
    progress.compared = isFinal
  }
  await runOrThrow('sync', ['--file-system', staging], { timeoutMs: FLUSH_TIMEOUT_MS, signal: work.signal })
  return progress
}
