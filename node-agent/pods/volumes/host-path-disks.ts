/** Checks and records the disks of a pod's own hostPath volumes. */
import { dirname, resolve } from 'node:path'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import { resolveLinks } from '../../../lib/os/mount-points.ts'
import { type DiskHost, findDiskProblem, findUnmountedFstabDisk, recordDisk } from '../../data-copies/disks.ts'
import type { PodVolume } from '../plan.ts'
import { hasMounted } from './mount-paths.ts'
import { requireResponsive } from './responsive.ts'

export interface UsedPath {
  readonly path: string
  /** The enclosing path with Bidirectional propagation. The pod may create the mounts there, so it cannot await them. */
  readonly managedPath: string | undefined
}

interface HostMount {
  readonly path: string
  readonly isBidirectional: boolean
}

export function listUsedPaths(pod: Readonly<Pod>, volume: PodVolume): UsedPath[] {
  const allMounts = (pod.spec.volumes ?? []).flatMap((each) => listHostMounts(pod, each))
  const managedPaths = allMounts.filter(({ isBidirectional }) => isBidirectional).map(({ path }) => path)
  const outermostFirst = managedPaths.toSorted((a, b) => a.length - b.length)
  const paths = new Set(listHostMounts(pod, volume).map(({ path }) => path))
  return [...paths].map((path) => ({ path, managedPath: outermostFirst.find((managed) => isWithin(path, managed)) }))
}

/** A subPath may be on another disk than its volume. */
function listHostMounts({ spec }: Readonly<Pod>, { name, hostPath }: PodVolume): HostMount[] {
  if (!hostPath) return []
  const mounts = [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ volumeMounts = [] }) => volumeMounts)
  return mounts
    .filter((mount) => mount.name === name)
    .map(({ subPath = '', mountPropagation }) => ({
      path: resolve(hostPath.path, subPath),
      isBidirectional: mountPropagation === 'Bidirectional',
    }))
}

export async function findHostPathProblem(used: UsedPath, host: DiskHost): Promise<string | undefined> {
  await requireResponsive(used.path)
  const problem = await findDiskProblem(await findRecordedPath(used), host)
  return problem ?? (used.managedPath && (await findUnmountedFstabDisk(used.path, host)))
}

export async function recordHostPath(used: UsedPath, host: DiskHost): Promise<void> {
  await recordDisk(await findRecordedPath(used), host)
}

async function findRecordedPath({ path, managedPath }: UsedPath): Promise<string> {
  return managedPath === undefined ? path : dirname(await resolveLinks(managedPath))
}

/** Records the disks of a pod that an older agent may have started. */
export async function adoptHostPaths(pod: Readonly<Pod>, host: DiskHost): Promise<void> {
  const mounted = (pod.spec.volumes ?? []).filter(({ name }) => hasMounted(pod, name))
  for (const used of mounted.flatMap((volume) => listUsedPaths(pod, volume)))
    if ((await findHostPathProblem(used, host)) === undefined) await recordHostPath(used, host)
}
