/** Reports whether the data of each claim's copy is on this machine. */

import type { PersistentVolume } from '../../crds/kubernetes/index.ts'
import type { CopyReport } from '../../crds/machine/data-copy.ts'
import { directoryState, isToBeRemoved } from '../../crds/machine/volume-directories.ts'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { inspectVolume, volumePath } from '../pods/volumes/presence.ts'
import type { VolumeRecords } from '../pods/volumes/records.ts'
import { isLocalPath } from '../pods/volumes/user-paths.ts'
import { findUnmountedDisk } from './disks.ts'
import type { DataCopies, DataCopiesOptions } from './index.ts'
import { diffReport, patchReport } from './report.ts'

type Volume = Readonly<PersistentVolume>

interface Options extends DataCopiesOptions {
  readonly copies: DataCopies
  readonly volumes: Informer<PersistentVolume>
  readonly records: VolumeRecords
  /** Called when a volume's data has disappeared or returned. */
  readonly onStateChange: (volumeName: string) => void
}

const CHECK_MS = 60_000
const MISSING_CHECK_MS = 5_000

export function volumeOfCopy({ spec }: Copy): string | undefined {
  return spec.volumeName
}

/** Its keys are the names of volumes. Start it once `volumes` is ready. */
export function createClaimReports(options: Options): Controller {
  const { copies, volumes, log } = options
  // A check of a hung disk outlasts its deadline, and each further attempt would block another thread.
  const exclusively = keyedLimiter()
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const volume = volumes.get(name)
    const recorded = copies.informer.inGroup(volumeOfCopy, name)
    if (volume === undefined || recorded.length === 0) return DONE
    for (const copy of recorded) await exclusively(name, () => reportCopy(copy, volume, options, signal))
    const isAwaited = recorded.some(({ status }) => status?.role !== 'Kept' && status?.report?.state === 'Missing')
    return { requeueAfterMs: isAwaited ? MISSING_CHECK_MS : CHECK_MS }
  }
  const controller = createController({ name: 'reports of claims', reconcile, workers: 2, log })
  volumes.subscribe((name) => controller.enqueue(name))
  copies.informer.subscribe((key) => {
    const name = copies.informer.get(key)?.spec.volumeName
    if (name) controller.enqueue(name)
  })
  return controller
}

/** The record was read before the directory, so the report answers its `checkID`. */
async function reportCopy(copy: Copy, volume: Volume, options: Options, signal: AbortSignal): Promise<void> {
  const { client, copies, dataDir } = options
  const { name } = volume.metadata
  const { checkID, report: previous = {} } = copy.status ?? {}
  const observed = await observe(volume, options)
  if (observed === undefined) return
  const { state, message, isDiskAbsent, isLocal = previous.isLocal } = observed
  if (state === 'Present') await copies.checkRollback(copy, signal)
  const outdating = await options.records.sync(name)
  const known = outdating?.volume?.state === 'Bound' ? outdating.volume : undefined
  const paths = [volumePath(volume, dataDir)]
  const report = diffReport(copy, { state, message, isDiskAbsent, isLocal, checkID, paths, volume: known })
  if (report === undefined) return
  // After a conflict, the changed record triggers another check.
  await patchReport(client, copy, report, signal).catch(ignoreApiError(404, 409))
  if (state !== previous.state) options.onStateChange(name)
}

/** Undefined while the directory is being created, or its volume is being deleted. */
async function observe(volume: Volume, options: Options): Promise<CopyReport | undefined> {
  const state = directoryState(volume)
  if (state === 'Pending' || state === 'Removed') return undefined
  if (state !== undefined && isToBeRemoved(volume)) {
    const message = await findUnmountedDisk(volumePath(volume, options.dataDir), options)
    return message === undefined ? undefined : { state: 'Missing', message, isDiskAbsent: true }
  }
  const missing = await inspectVolume(volume, options.records, options)
  if (missing) return { state: 'Missing', message: missing.cause, isDiskAbsent: missing.isDiskAbsent }
  const source = volume.spec.hostPath ?? volume.spec.local
  return { state: 'Present', isLocal: source && (await isLocalPath(source.path)) }
}
