import type { Pod } from '../../crds/kubernetes/index.ts'

/** The volumes that a container of the pod mounts for writing. */
export function writableVolumes({ spec }: Readonly<Pod>): NonNullable<Pod['spec']['volumes']> {
  const mounts = [...spec.containers, ...(spec.initContainers ?? [])].flatMap(({ volumeMounts = [] }) => volumeMounts)
  return (spec.volumes ?? []).filter(({ name }) => mounts.some((mount) => mount.name === name && !mount.readOnly))
}
