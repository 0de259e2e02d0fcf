/** An emptyDir on disk. It is removed with the pod's directory. */
import { chmod, chown, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { uidOf } from '../../../bound-objects.ts'
import { statIfExists } from '../host-path.ts'
import { volumesDirectory } from '../pod-directories.ts'
import type { VolumeRoot, VolumeType } from './volume-type.ts'

export const emptyDirVolume: VolumeType = {
  matches: ({ emptyDir }) => emptyDir !== undefined,
  async setUp({ pod, volume: { name, emptyDir }, dataDir }) {
    if (emptyDir?.medium) throw new Error(`emptyDir of medium ${emptyDir.medium} is not supported`)
    const directory = join(volumesDirectory(dataDir, uidOf(pod)), name)
    const root: VolumeRoot = { path: directory, origin: 'provisioned' }
    if (await statIfExists(directory)) return root
    const group = pod.spec.securityContext?.fsGroup
    await mkdir(directory, { recursive: true })
    if (group !== undefined) await chown(directory, 0, group)
    await chmod(directory, group === undefined ? 0o777 : 0o2777)
    return root
  },
}
