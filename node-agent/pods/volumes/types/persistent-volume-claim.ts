import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isOwnedByPod, volumeClaimName } from '../../../../lib/domain/workloads/pod-sources.ts'
import { syncDirectory } from '../../../../lib/os/durable-file.ts'
import { ignoreErrno } from '../../../../lib/util/errors.ts'
import { uidOf } from '../../../bound-objects.ts'
import { applyFsGroup } from '../fs-group.ts'
import { statIfExists } from '../host-path.ts'
import { hasMounted } from '../mount-paths.ts'
import { mountNfs } from '../nfs.ts'
import { podDirectory } from '../pod-directories.ts'
import type { VolumeType } from './volume-type.ts'

export const claimVolume: VolumeType = {
  matches: ({ persistentVolumeClaim, ephemeral }) => Boolean(persistentVolumeClaim ?? ephemeral),
  isReadOnly: ({ persistentVolumeClaim }) => persistentVolumeClaim?.readOnly === true,
  /** Applies fsGroup once per pod, so that a container restart keeps the modes that the application has set. */
  async setUp({ pod, volume, sources, claimed, dataDir, sandboxPid }) {
    const claimName = volumeClaimName(pod.metadata.name, volume) ?? ''
    const claim = sources.objects.claim(claimName)
    if (volume.ephemeral && claim && !isOwnedByPod(claim, pod))
      throw new Error(`persistentvolumeclaim "${claimName}" was not created for this pod`)
    const acquired = await claimed.acquire(pod, claimName, claim)
    if ('nfs' in acquired) {
      const path = await mountNfs(acquired.nfs, { uid: uidOf(pod), volumeName: volume.name, sandboxPid })
      return { path, origin: 'external' }
    }
    const { path, supportsFsGroup } = acquired
    const readOnly = volume.persistentVolumeClaim?.readOnly
    const { fsGroup, fsGroupChangePolicy } = pod.spec.securityContext ?? {}
    if (fsGroup === undefined || !supportsFsGroup || readOnly || hasMounted(pod, volume.name)) return acquired
    const marker = join(podDirectory(dataDir, uidOf(pod)), 'fs-group', volume.name)
    if (await statIfExists(marker)) return acquired
    await applyFsGroup(path, fsGroup, fsGroupChangePolicy)
    // The volume may be on another disk than the marker. Some network file systems cannot sync a directory.
    await syncDirectory(path).catch(ignoreErrno('EINVAL', 'EACCES'))
    await mkdir(dirname(marker), { recursive: true })
    await writeFile(marker, '')
    return acquired
  },
}
