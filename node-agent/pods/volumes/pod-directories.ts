/** The directories that hold a pod's ephemeral volumes. */

import type { Dirent } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { uidOf } from '../../bound-objects.ts'
import { runtimeDirectory } from './runtime-directory.ts'

export const podDirectory = (dataDir: string, uid: string) => join(dataDir, 'agent', 'pods', uid)
export const volumesDirectory = (dataDir: string, uid: string) => join(podDirectory(dataDir, uid), 'volumes')
/** On a tmpfs, so that secrets never reach a disk. */
export const secretsDirectory = async (uid: string) => join(await runtimeDirectory('flotilla-pods'), uid)

/** The subdirectories that contain only files which the agent can create again. */
const GENERATED = ['etc', 'last-words']

/** Removes entries of the wrong type, which a damaged file system leaves, and which would fail every start. */
export async function repairPodDirectory(dataDir: string, uid: string): Promise<void> {
  const directory = podDirectory(dataDir, uid)
  const subdirectories = await listOrRemove(directory)
  for (const { name } of subdirectories.filter((one) => GENERATED.includes(one.name)))
    for (const entry of await listOrRemove(join(directory, name)))
      if (!entry.isFile()) await rm(join(directory, name, entry.name), { recursive: true, force: true })
}

async function listOrRemove(directory: string): Promise<Dirent[]> {
  try {
    return await readdir(directory, { withFileTypes: true })
  } catch (error) {
    // The start reports any other error.
    if ((error as NodeJS.ErrnoException).code === 'ENOTDIR') await rm(directory, { force: true })
    return []
  }
}

export function listEmptyDirs(dataDir: string, pod: Readonly<Pod>): string[] {
  const onDisk = (pod.spec.volumes ?? []).filter(({ emptyDir }) => emptyDir && !emptyDir.medium)
  return onDisk.map(({ name }) => join(volumesDirectory(dataDir, uidOf(pod)), name))
}
