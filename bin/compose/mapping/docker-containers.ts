/** Requests Docker's init, tmpfs mounts and file owners, for which a pod has no fields. Pure. */
import { DOCKER_INIT, FILE_OWNERS, TMPFS } from '../../../crds/keys/workloads.ts'
import { formatFileAccess } from '../../../crds/kubernetes/docker-mounts.ts'
import { type ServiceContext, type ServicePart, useDockerContainers } from './context.ts'
import type { ResolvedMount } from './storage.ts'

export function mapInit(context: ServiceContext): ServicePart {
  if (!context.service.init || context.service.pid === 'host') return {}
  if (useDockerContainers(context)) return { podAnnotations: { [DOCKER_INIT]: 'true' } }
  // The sandbox's process then reaps orphans.
  return { pod: { shareProcessNamespace: true } }
}

export function mapMountAnnotations(context: ServiceContext, mounts: readonly ResolvedMount[]): ServicePart {
  const tmpfs = mounts.flatMap(({ target, tmpfsOptions }) => (tmpfsOptions ? [[target, tmpfsOptions.join(',')]] : []))
  const owners = mounts
    .flatMap((mount) => [...(mount.owners ?? [])])
    .map(([path, access]) => [path, formatFileAccess(access)])
  return {
    podAnnotations: {
      ...(tmpfs.length > 0 && useDockerContainers(context) && { [TMPFS]: JSON.stringify(Object.fromEntries(tmpfs)) }),
      ...(owners.length > 0 && { [FILE_OWNERS]: JSON.stringify(Object.fromEntries(owners)) }),
    },
  }
}
