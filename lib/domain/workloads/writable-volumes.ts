import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isWithin } from '../backups/state-directories.ts'

/** Manifests often mount these without a `type` or `readOnly`, but store nothing in them. */
const SYSTEM_PATHS = ['/dev', '/proc', '/run', '/sys', '/var/run', '/etc/localtime', '/etc/timezone']

/** The volumes that a container of the pod mounts for writing. */
export function writableVolumes({ spec }: Pick<Pod, 'spec'>): NonNullable<Pod['spec']['volumes']> {
  const mounts = [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ volumeMounts = [] }) => volumeMounts)
  return (spec.volumes ?? []).filter(({ name }) => mounts.some((mount) => mount.name === name && !mount.readOnly))
}

/** The paths of the hostPath volumes in which the pod can store data. */
export function listDataHostPaths(pod: Readonly<Pod>): string[] {
  const hostPaths = writableVolumes(pod).flatMap(({ hostPath }) => hostPath ?? [])
  const paths = hostPaths.filter(({ type = '' }) => !/Socket|Device/.test(type)).map(({ path }) => path)
  return paths.filter((path) => !SYSTEM_PATHS.some((systemPath) => isWithin(path, systemPath)))
}
