import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { type DiskHost, findDiskProblem, recordDisk } from '../../../data-copies/disks.ts'
import type { PodVolume } from '../../plan.ts'
import { ensureHostPath } from '../host-path.ts'
import { hasMounted } from '../mount-paths.ts'
import type { VolumeType } from './volume-type.ts'

export const hostPathVolume: VolumeType = {
  matches: ({ hostPath }) => Boolean(hostPath),
  async setUp({ pod, volume, claimed, dataDir }) {
    const { path = '', type = '' } = volume.hostPath ?? {}
    const usedPaths = listUsedPaths(pod, volume)
    for (const usedPath of usedPaths) await claimed.requireDisk(usedPath)
    await ensureHostPath({ path, type })
    for (const usedPath of usedPaths) await recordDisk(usedPath, { dataDir })
    return { path: await realpath(path) }
  },
}

/** Records the disks of a pod that an older agent may have started. */
export async function adoptHostPaths(pod: Readonly<Pod>, host: DiskHost): Promise<void> {
  const mounted = (pod.spec.volumes ?? []).filter(({ name }) => hasMounted(pod, name))
  for (const path of mounted.flatMap((volume) => listUsedPaths(pod, volume)))
    if ((await findDiskProblem(path, host)) === undefined) await recordDisk(path, host)
}

/** A subPath may be on another disk than its volume. */
function listUsedPaths({ spec }: Readonly<Pod>, { name, hostPath }: PodVolume): string[] {
  if (!hostPath) return []
  const mounts = [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ volumeMounts = [] }) => volumeMounts)
  const paths = mounts.filter((mount) => mount.name === name).map(({ subPath = '' }) => join(hostPath.path, subPath))
  return [...new Set(paths)]
}
