/** Gives a container Docker's init, tmpfs mounts and TUN device, if its pod requests them. Pure. */
import type { HostConfig, MountSettings } from 'dockerode'
import { DOCKER_INIT } from '../../crds/keys/workloads.ts'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { readTmpfsOptions, TUN_DEVICE } from '../../crds/kubernetes/docker-mounts.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isEphemeral, type PodContainer } from './plan.ts'

const SHARED_MEMORY = '/dev/shm'
/** Docker's default. */
const SHARED_MEMORY_OPTIONS = 'mode=1777,size=65536k'
/** Some versions of runc do not allow it by default. */
const TUN_RULE = 'c 10:200 rwm'

export function withDockerBehavior(pod: Readonly<Pod>, container: PodContainer, config: HostConfig): HostConfig {
  if (isEphemeral(pod, container)) return config
  const mounts = config.Mounts ?? []
  const usesTun = isComposeService(pod) && pod.spec.volumes?.some(({ hostPath }) => hostPath?.path === TUN_DEVICE)
  return {
    ...config,
    ...mapMemoryMounts(pod, mounts),
    ...(wantsInit(pod) && { Init: true, PidMode: '' }),
    ...(usesTun && { DeviceCgroupRules: [TUN_RULE] }),
  }
}

/** A container that a webhook has added may rely on sharing the pod's memory and processes. */
function isComposeService(pod: Readonly<Pod>): boolean {
  return isComposeObject(pod) && pod.spec.containers.length === 1 && !pod.spec.initContainers?.length
}

function wantsInit(pod: Readonly<Pod>): boolean {
  if (pod.spec.hostPID) return false
  // Version 0.4.0 mapped `init: true` to this field.
  if (pod.spec.shareProcessNamespace) return isComposeService(pod)
  return pod.metadata.annotations?.[DOCKER_INIT] === 'true'
}

function mapMemoryMounts(pod: Readonly<Pod>, mounts: readonly MountSettings[]): Pick<HostConfig, 'Mounts' | 'Tmpfs'> {
  const requested = readTmpfsOptions(pod)
  const isService = isComposeService(pod)
  const tmpfs: Record<string, string> = {}
  const others: MountSettings[] = []
  for (const mount of mounts) {
    const driverOptions = mount.VolumeOptions?.DriverConfig?.Options
    const isInMemory = driverOptions?.type === 'tmpfs'
    // Docker uses the last size, so the annotation cannot lift the volume's limit.
    const limit = driverOptions?.o?.split(',').find((option) => option.startsWith('size='))
    const options = isInMemory ? requested.get(mount.Target) : undefined
    if (options !== undefined) tmpfs[mount.Target] = [options, limit, mount.ReadOnly && 'ro'].filter(Boolean).join(',')
    // The sandbox does not hold a volume of another name, so Docker empties it when the container exits.
    else others.push(isInMemory && isService ? { ...mount, Source: `${mount.Source}_private` } : mount)
  }
  const hasSharedMemory = pod.spec.hostIPC || mounts.some(({ Target }) => Target === SHARED_MEMORY || Target === '/dev')
  if (isService && !hasSharedMemory) tmpfs[SHARED_MEMORY] = SHARED_MEMORY_OPTIONS
  return { Mounts: others, ...(Object.keys(tmpfs).length > 0 && { Tmpfs: tmpfs }) }
}
