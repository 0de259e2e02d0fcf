/**
 * Holds back the first container on each volume of a restored server, because another machine may have newer data of its
 * claim. A volume that has been used since the restore is not held back again: its own data is the newest by then.
 */

import { NEWER_COPY, RESTORED_FROM } from '../../../crds/keys/volumes.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { claimKeyOf, restoreTime } from '../../../crds/machine/volume-directories.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { createReportWait } from '../../../lib/domain/data-copies/report-wait.ts'
import type { VolumeRecords } from './records.ts'
import type { RequireData } from './waits.ts'

type Volume = Readonly<PersistentVolume>

export interface RestoredVolumes {
  /** Takes each version of each volume. */
  observe(volume: Volume): void
  /** Rejects while no container may start on the volume. */
  admit(volume: Volume): Promise<void>
  recordUse(volume: Volume): Promise<void>
}

export function createRestoredVolumes(
  volumes: Pick<Informer<PersistentVolume>, 'get'>,
  records: VolumeRecords,
  requireData: RequireData,
): RestoredVolumes {
  const waitMs = createReportWait()
  const observe = (volume: Volume): void => {
    const time = restoreTime(volume)
    if (time) waitMs(time)
  }

  async function findObstacle(volume: Volume): Promise<string | undefined> {
    const { name, annotations = {} } = volume.metadata
    const time = restoreTime(volume)
    if (time === undefined || (await records.read(name))?.usedAfter === annotations[RESTORED_FROM]) return undefined
    const newerCopy = annotations[NEWER_COPY]
    const remedy = `for the next steps, run: flotilla why pvc/${claimKeyOf(volume)}`
    if (newerCopy) return `the copy ${newerCopy} has newer data than the restored server knows; ${remedy}`
    return waitMs(time) > 0 ? 'the server was just restored; waiting for the machines to report newer data' : undefined
  }

  return {
    observe,
    admit: (volume) => {
      const { name } = volume.metadata
      return requireData(`restore of ${name}`, () => findObstacle(volumes.get(name) ?? volume))
    },
    recordUse: async ({ metadata }) => {
      const usedAfter = metadata.annotations?.[RESTORED_FROM]
      if (usedAfter) await records.amend(metadata.name, { usedAfter })
    },
  }
}
