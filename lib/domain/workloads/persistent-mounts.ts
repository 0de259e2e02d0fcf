/** Which of a pod's volumes and mounts can keep data beyond the pod. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'

type Volume = NonNullable<Pod['spec']['volumes']>[number]
type Container = Pod['spec']['containers'][number]
type Mount = NonNullable<Container['volumeMounts']>[number]

/** Whether it is a claim, a host path or an NFS export. */
export function isPersistent(volume: Volume | undefined): boolean {
  return Boolean(volume?.persistentVolumeClaim ?? volume?.ephemeral ?? volume?.hostPath ?? volume?.nfs)
}

/** The container's writable mounts of such volumes. */
export function listPersistentMounts(
  { volumeMounts = [] }: Pick<Container, 'volumeMounts'>,
  volumes: readonly Volume[] = [],
): Mount[] {
  return volumeMounts.filter(
    ({ name, readOnly }) => !readOnly && isPersistent(volumes.find((volume) => volume.name === name)),
  )
}
