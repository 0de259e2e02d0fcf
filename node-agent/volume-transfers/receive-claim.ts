/** Prepares the directory that a claim is switched to. Every step can be repeated after a crash. */

import { rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { newVolumeName, type TransferProgress, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { eraseDirectory } from '../data-copies/erase.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { findMissingData, hasDirectory } from '../pods/volumes/presence.ts'
import { hasVolumeRecord } from '../pods/volumes/records.ts'
import { pullImages } from './pull-images.ts'
import { fillStaging, stagedData } from './staging.ts'
import { type ReceiverOptions, retryStep, type Work } from './work.ts'

function volumePath({ dataDir }: ReceiverOptions, name: string): string {
  return join(dataDir, 'agent', 'volumes', name)
}

/** Does the work of the transfer's phase. A copy gets its final name once it is complete, compared and durable. */
export async function receiveClaim(work: Work): Promise<TransferProgress> {
  const { transfer } = work
  const operation = transferOperation(transfer)
  if (operation === 'Revert') return checkKeptVolume(work)
  const destination = volumePath(work, newVolumeName(transfer))
  if (await statIfExists(destination)) return { compared: operation === 'Move' }
  if (operation === 'Move' && transfer.status?.phase === 'Copying') await pullImages(work)
  const progress = await fillStaging(work)
  if (transfer.status?.phase === 'Finishing') {
    await rename(stagedData(work), destination)
    await syncDirectory(dirname(destination))
  }
  return progress
}

async function checkKeptVolume(work: Work): Promise<TransferProgress> {
  const { client, transfer, signal } = work
  const name = transfer.status?.targetVolume ?? ''
  const volume = await retryStep(work, () => client.get(PersistentVolume, name, { signal }).catch(ignoreApiError(404)))
  if (volume === undefined) {
    if (await hasDirectory(name, work.dataDir)) return {}
    throw new Error(`the directory ${volumePath(work, name)} is missing on machine ${work.machineName}`)
  }
  const isOnMachine = directoryMachine(volume) ?? volume.spec.local ?? volume.spec.hostPath
  const problem = isOnMachine && (await findMissingData(volume, work))
  if (problem) throw new Error(problem)
  return {}
}

/**
 * Removes the complete copy of a transfer that is over, as after another member of its group has failed. A copy that has
 * ever had a volume stays: a server that was restored from a backup may not know that it is the only one.
 */
export async function removeUnusedCopy(name: string, options: ReceiverOptions, signal: AbortSignal): Promise<void> {
  const path = volumePath(options, name)
  if (!(await statIfExists(path)) || (await hasVolumeRecord(options.dataDir, name))) return
  const volume = await options.client.get(PersistentVolume, name, { signal }).catch(ignoreApiError(404))
  if (volume === undefined) await eraseDirectory(path, 'NeverUsed', options.log)
}
