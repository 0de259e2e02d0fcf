/** A projected volume. A configMap, secret or downwardAPI volume is treated as a projection with one source. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { uidOf } from '../../../bound-objects.ts'
import { setFileOwners } from '../file-owners.ts'
import { buildVolumeFiles } from '../files.ts'
import { statIfExists } from '../host-path.ts'
import { mountPointsIn } from '../mount-paths.ts'
import { secretsDirectory, volumesDirectory } from '../pod-directories.ts'
import { copySubPath, createMountPoint, syncProjectedDirectory } from '../projected-directory.ts'
import type { VolumeContext, VolumeType } from './volume-type.ts'

export const projectedVolume: VolumeType = {
  matches: ({ configMap, secret, downwardAPI, projected }) => Boolean(configMap ?? secret ?? downwardAPI ?? projected),
  isReadOnly: () => true,
  async setUp(context) {
    const directory = await resolveDirectory(context)
    await writeFiles(directory, context)
    return { path: directory }
  },
  async prepareSubPath({ root, subPath, target, name }, { pod, volume, sources }) {
    const copy = await copySubPath(
      `${root}.${name}`,
      await buildVolumeFiles(volume, sources),
      subPath,
      pod.spec.securityContext?.fsGroup,
    )
    if (volume.secret) await setFileOwners(pod, copy, target)
    return copy
  },
  async createMountPoints({ source, subPath, nested }, context) {
    for (const { path, isDirectory } of nested) await createMountPoint(source, path, isDirectory)
    if (nested.length > 0 && subPath === '') await writeFiles(source, context)
  },
  async refresh(context) {
    const directory = await resolveDirectory(context)
    if (await statIfExists(directory)) await writeFiles(directory, context)
  },
  async tearDown(uid) {
    const secrets = await secretsDirectory(uid).catch(() => undefined) // then nothing was ever stored there
    if (secrets !== undefined) await rm(secrets, { recursive: true, force: true })
  },
}

async function resolveDirectory({ pod, volume: { name, secret, projected }, dataDir }: VolumeContext): Promise<string> {
  const mayHoldSecrets = Boolean(secret ?? projected)
  return join(mayHoldSecrets ? await secretsDirectory(uidOf(pod)) : volumesDirectory(dataDir, uidOf(pod)), name)
}

async function writeFiles(directory: string, { pod, volume, sources }: VolumeContext): Promise<void> {
  const options = { group: pod.spec.securityContext?.fsGroup, mountPoints: mountPointsIn(pod, volume.name) }
  await syncProjectedDirectory(directory, await buildVolumeFiles(volume, sources), options)
}
