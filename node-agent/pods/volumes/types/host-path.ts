import { realpath } from 'node:fs/promises'
import { ensureHostPath } from '../host-path.ts'
import { listUsedPaths, recordHostPath } from '../host-path-disks.ts'
import type { VolumeType } from './volume-type.ts'

export const hostPathVolume: VolumeType = {
  matches: ({ hostPath }) => Boolean(hostPath),
  async setUp({ pod, volume, claimed, dataDir }) {
    const { path = '', type = '' } = volume.hostPath ?? {}
    const usedPaths = listUsedPaths(pod, volume)
    for (const usedPath of usedPaths) await claimed.requireDisk(usedPath)
    await ensureHostPath({ path, type })
    for (const usedPath of usedPaths) await recordHostPath(usedPath, { dataDir })
    return { path: await realpath(path) }
  },
}
