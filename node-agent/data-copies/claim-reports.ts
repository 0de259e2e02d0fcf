/** Reports whether the data of each claim's copy is on this machine. */
import { isDeepStrictEqual } from 'node:util'
import type { PersistentVolume } from '../../crds/kubernetes/index.ts'
import type { CopyReport } from '../../crds/machine/data-copy.ts'
import { directoryState, isToBeRemoved } from '../../crds/machine/volume-directories.ts'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Copy } from '../../lib/data-copies/copies.ts'
import { inspectVolume, volumePath } from '../pods/volumes/presence.ts'
import type { VolumeRecords } from '../pods/volumes/records.ts'
import { findUnmountedDisk } from './disks.ts'
import type { DataCopies, DataCopiesOptions } from './index.ts'
import { patchReport } from './report.ts'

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
  const { client, copies, records, dataDir } = options
  const { name } = volume.metadata
  const { checkID, generation, report: previous = {} } = copy.status ?? {}
  const observed = await observe(volume, options)
  if (observed === undefined) return
  const { state, message } = observed
  if (state === 'Present') {
    await records.amend(name, { copy: { uid: copy.metadata.uid ?? '', generation: generation ?? 0 } })
    await copies.checkRollback(copy, signal)
  }
  const paths = [volumePath(volume, dataDir)]
  const reported = [previous.state, previous.message, previous.paths, previous.checkID]
  if (isDeepStrictEqual(reported, [state, message, paths, checkID])) return
  const report = { state, message: message ?? null, paths, checkID: checkID ?? null }
  // After a conflict, the changed record triggers another check.
  await patchReport(client, copy, report, signal).catch(ignoreApiError(404, 409))
  if (state !== previous.state) options.onStateChange(name)
}

/** Undefined while the directory is being created or removed. */
async function observe(volume: Volume, options: Options): Promise<Pick<CopyReport, 'state' | 'message'> | undefined> {
  const state = directoryState(volume)
  if (state === 'Pending') return undefined
  if (state === 'Removed') return { state }
  if (state !== undefined && isToBeRemoved(volume)) {
    const message = await findUnmountedDisk(volumePath(volume, options.dataDir), options)
    return message === undefined ? undefined : { state: 'Missing', message }
  }
  const message = (await inspectVolume(volume, options.records, options))?.cause
  return { state: message === undefined ? 'Present' : 'Missing', message }
}
