import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { uidOf } from '../../../bound-objects.ts'
import { applyFsGroup } from '../fs-group.ts'
import { statIfExists } from '../host-path.ts'
import { hasMounted } from '../mount-paths.ts'
import { podDirectory } from '../pod-directories.ts'
import type { VolumeType } from './volume-type.ts'

export const claimVolume: VolumeType = {
  matches: ({ persistentVolumeClaim }) => Boolean(persistentVolumeClaim),
  isReadOnly: ({ persistentVolumeClaim }) => persistentVolumeClaim?.readOnly === true,
  /** Applies fsGroup once per pod, so that a container restart keeps the modes that the application has set. */
  async setUp({ pod, volume, sources, claimed, dataDir }) {
    const { claimName = '', readOnly } = volume.persistentVolumeClaim ?? {}
    const { path, takesFsGroup } = await claimed.acquire(pod, claimName, sources.objects.claim(claimName))
    const { fsGroup, fsGroupChangePolicy } = pod.spec.securityContext ?? {}
    if (fsGroup === undefined || !takesFsGroup || readOnly || hasMounted(pod, volume.name)) return path
    const marker = join(podDirectory(dataDir, uidOf(pod)), 'fs-group', volume.name)
    if (await statIfExists(marker)) return path
    await applyFsGroup(path, fsGroup, fsGroupChangePolicy)
    await mkdir(dirname(marker), { recursive: true })
    await writeFile(marker, '')
    return path
  },
}
