/**
 * An in-memory emptyDir is a Docker tmpfs volume. Its contents last only while a container mounts it, so the sandbox
 * mounts it too.
 */

import { statfsSync } from 'node:fs'
import type { MountSettings } from 'dockerode'
import { LABEL } from '../../../crds/keys/containers.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { hasDockerAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { podLevelResources } from '../../../crds/kubernetes/pod/pod-resources.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import type { Engine } from '../engine.ts'
import { isInMemory, type PodVolume } from '../plan.ts'

export function memoryMount(pod: Readonly<Pod>, volume: PodVolume, target: string): MountSettings {
  const group = pod.spec.securityContext?.fsGroup
  const bytes = Math.ceil(sizeInBytes(pod, volume))
  // Docker's tmpfs is sticky, and some programs refuse a world-writable temporary directory that is not.
  const mode = hasDockerAnnotation(pod) ? '1777' : '0777'
  const options = [
    group === undefined ? `mode=${mode}` : `mode=2777,gid=${group}`,
    ...(bytes > 0 ? [`size=${bytes}`] : []),
  ]
  return {
    Type: 'volume',
    Source: memoryName(pod, volume),
    Target: target,
    VolumeOptions: {
      NoCopy: true,
      Labels: { [LABEL.uid]: pod.metadata.uid ?? '' },
      DriverConfig: { Name: 'local', Options: { type: 'tmpfs', device: 'tmpfs', o: options.join() } },
    },
  }
}

/**
 * 0 selects the kernel's default. The containers' limits are not used: they can be resized, but Docker fixes the size
 * when it creates the volume.
 */
function sizeInBytes({ spec }: Readonly<Pod>, { emptyDir }: PodVolume): number {
  return quantityNumber(emptyDir?.sizeLimit ?? 0) || quantityNumber(podLevelResources(spec)?.limits.memory ?? 0)
}

export function sandboxMemoryMounts(pod: Readonly<Pod>): MountSettings[] {
  return (pod.spec.volumes ?? []).filter(isInMemory).map((volume) => memoryMount(pod, volume, sandboxMountPath(volume)))
}

const sandboxMountPath = ({ name }: PodVolume) => `/volumes/${name}`

/** The bytes in each of the pod's volumes in memory, by name. Needs no Docker. */
export function measureMemoryVolumes(pod: Readonly<Pod>, sandboxPid: number): Map<string, number> {
  const measure = (volume: PodVolume): number => {
    try {
      const { blocks, bfree, bsize } = statfsSync(`/proc/${sandboxPid}/root${sandboxMountPath(volume)}`)
      return (blocks - bfree) * bsize
    } catch {
      // The sandbox has exited, or the agent is not root.
      return 0
    }
  }
  return new Map((pod.spec.volumes ?? []).filter(isInMemory).map((volume) => [volume.name, measure(volume)]))
}

/** The volume's path in Docker's mount namespace. */
export async function memoryPath({ docker }: Engine, pod: Readonly<Pod>, volume: PodVolume): Promise<string> {
  const inspect = () => docker.getVolume(memoryName(pod, volume)).inspect()
  return (await withDeadline(undefined, INSPECT_MS, inspect)).Mountpoint
}

const INSPECT_MS = 30_000

const memoryName = ({ metadata }: Readonly<Pod>, { name }: PodVolume) => `flotilla_${metadata.uid ?? ''}_${name}`

export async function removeMemoryVolumes({ docker }: Engine, uid: string): Promise<void> {
  const { Volumes } = await docker.listVolumes({ filters: JSON.stringify({ label: [`${LABEL.uid}=${uid}`] }) })
  for (const { Name } of Volumes ?? []) await docker.getVolume(Name).remove()
}
