/** Applies the annotation FILE_OWNERS to a container's copy of a Secret. */
import { chmod, chown, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { readFileOwners } from '../../../crds/kubernetes/docker-mounts.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'

/** `copy` is new, has no links, and will be mounted at `target`. The annotation's paths are only compared, never opened. */
export async function setFileOwners(pod: Readonly<Pod>, copy: string, target: string): Promise<void> {
  const owners = readFileOwners(pod)
  if (owners.size === 0) return
  const entries = (await stat(copy)).isDirectory() ? await readdir(copy, { recursive: true }) : []
  for (const entry of ['', ...entries]) {
    const access = owners.get(join(target, entry))
    if (access === undefined) continue
    await chown(join(copy, entry), access.uid, access.gid)
    await chmod(join(copy, entry), access.mode)
  }
}
