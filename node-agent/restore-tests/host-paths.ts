/** Keeps a restore test's command away from the live data and the services of its machine. */
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodVolume } from '../pods/plan.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'

/** Sockets, devices and other processes remain usable through a read-only mount. */
const RUNTIME_PATHS = ['/dev', '/proc', '/run']

export function resolveIfExists(path: string): Promise<string> {
  return realpath(path).catch(() => path)
}

export function isInside(path: string, directory: string): boolean {
  return join(path, '/').startsWith(join(directory, '/'))
}

/**
 * Keeps the hostPath volumes that are read-only and do not overlap `livePaths`. Any other directory is replaced by an
 * empty one, and any other file is left out.
 */
export async function restrictHostPaths(spec: Pod['spec'], livePaths: readonly string[]): Promise<Pod['spec']> {
  const hidden = await Promise.all([...RUNTIME_PATHS, ...livePaths].map(resolveIfExists))
  const mounts = spec.containers.flatMap(({ volumeMounts = [] }) => volumeMounts)
  const restrict = async (volume: PodVolume): Promise<PodVolume[]> => {
    const { name, hostPath } = volume
    if (!hostPath) return [volume]
    const path = await resolveIfExists(hostPath.path)
    const stats = await statIfExists(path)
    const isWritable = mounts.some((mount) => mount.name === name && !mount.readOnly)
    const isSafe = !isWritable && !hidden.some((other) => isInside(path, other) || isInside(other, path))
    if (stats === undefined || stats.isDirectory()) return [isSafe ? volume : { name, emptyDir: {} }]
    return isSafe && stats.isFile() ? [volume] : []
  }
  const volumes = (await Promise.all((spec.volumes ?? []).map(restrict))).flat()
  const containers = spec.containers.map((container) => ({
    ...container,
    volumeMounts: container.volumeMounts?.filter((mount) => volumes.some(({ name }) => name === mount.name)),
  }))
  return { ...spec, volumes, containers }
}
