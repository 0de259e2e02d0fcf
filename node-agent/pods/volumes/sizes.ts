/** Measures the persistent volumes whose data is on this machine. */
import { realpath } from 'node:fs/promises'
import { USED_BYTES } from '../../../crds/keys/volumes.ts'
import { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { directoryMachine, usedBytes } from '../../../crds/machine/volume-directories.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { userVolumeMachine } from '../../../lib/domain/data-copies/volume-affinity.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { directoryBytes } from '../pressure/usage.ts'
import type { DirectoriesOptions } from './directories.ts'
import { volumePath } from './presence.ts'
import { requireResponsive } from './responsive.ts'

type Options = Pick<DirectoriesOptions, 'client' | 'machineName' | 'dataDir' | 'onVolumeSize' | 'log'>

const FIRST_MEASURE_MS = 10_000
const MIN_INTERVAL_MS = 60_000
const MEASURE_TIMEOUT_MS = 1_800_000
/** Measuring a volume takes at most 1% of the time, and a change of less than 1% is not recorded. */
const MEASURE_SHARE = 0.01

export function createVolumeSizes(volumes: Informer<PersistentVolume>, options: Options): Runnable {
  const { client, machineName, dataDir, log } = options
  const isMeasured = (volume: Readonly<PersistentVolume> | undefined): boolean => {
    if (volume === undefined) return false
    return volume.status?.phase === 'Bound' && (directoryMachine(volume) ?? userVolumeMachine(volume)) === machineName
  }
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const volume = volumes.get(name)
    if (volume === undefined || !isMeasured(volume)) return DONE
    await requireResponsive(volumePath(volume, dataDir))
    // `du` does not follow a link.
    const path = await realpath(volumePath(volume, dataDir)).catch(ignoreErrno('ENOENT'))
    if (path === undefined) return { requeueAfterMs: MIN_INTERVAL_MS }
    const begunMs = performance.now()
    const bytes = await directoryBytes(path, signal, MEASURE_TIMEOUT_MS)
    const requeueAfterMs = Math.max(MIN_INTERVAL_MS, (performance.now() - begunMs) / MEASURE_SHARE)
    options.onVolumeSize?.(name, bytes)
    if (Math.abs(bytes - (usedBytes(volume) ?? -1)) > bytes * MEASURE_SHARE) {
      const body = { metadata: { uid: volume.metadata.uid, annotations: { [USED_BYTES]: String(bytes) } } }
      // An older server does not allow the write.
      await client.patch(PersistentVolume, name, { type: 'merge', body, signal }).catch(ignoreApiError(403, 404))
    }
    return { requeueAfterMs }
  }
  const controller = createController({ name: 'volume sizes', reconcile, timeoutMs: MEASURE_TIMEOUT_MS, log })
  volumes.subscribe((name, previous) => {
    if (isMeasured(volumes.get(name)) && !isMeasured(previous)) controller.enqueueAfter(name, FIRST_MEASURE_MS)
  })
  return controller
}
