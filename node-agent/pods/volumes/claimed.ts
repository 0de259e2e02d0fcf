/** Resolves a pod's PersistentVolumeClaim to a path on this machine or an NFS export, and enforces ReadWriteOncePod. */

import { PersistentVolume, type PersistentVolumeClaim, type Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import {
  describeSuperseded,
  directoryMachine,
  directoryState,
  heldBy,
} from '../../../crds/machine/volume-directories.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import type { Source } from '../../../lib/controller/controller.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { isReachableFrom, pinnedMachine } from '../../../lib/domain/data-copies/volume-affinity.ts'
import { volumeClaimName } from '../../../lib/domain/workloads/pod-sources.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { uidOf } from '../../bound-objects.ts'
import { volumeOfCopy } from '../../data-copies/claim-reports.ts'
import { ContainerError } from '../start-failure.ts'
import { createDirectories, type Directories, type DirectoriesOptions } from './directories.ts'
import { adoptHostPaths, findHostPathProblem, type UsedPath } from './host-path-disks.ts'
import { hasMounted } from './mount-paths.ts'
import type { NfsExport } from './nfs.ts'
import { createVolumeSizes } from './sizes.ts'
import { createDataWaits } from './waits.ts'

type Claim = Readonly<PersistentVolumeClaim>
type Volume = Readonly<PersistentVolume>

interface Options extends DirectoriesOptions {
  /** Called when a volume has changed. */
  readonly onChange: () => void
  readonly transfers?: Source
}

type AcquiredVolume = Directory | { readonly nfs: NfsExport }

/**
 * `provisioned`: the agent created the directory, empty. `transferred`: it was moved, restored or imported.
 * `external`: the directory belongs to the user.
 */
export type VolumeOrigin = 'provisioned' | 'transferred' | 'external'

interface Directory {
  readonly path: string
  /** False for hostPath volumes, as in Kubernetes. */
  readonly supportsFsGroup: boolean
  readonly origin: VolumeOrigin
}

export interface ClaimedVolumes {
  /** Reports the pods on this machine that have not finished. */
  sync(pods: readonly Readonly<Pod>[]): void
  /** Rejects while the claim is unbound, its volume is elsewhere or missing, or another pod has exclusive use of it. */
  acquire(pod: Readonly<Pod>, claimName: string, claim: Claim | undefined): Promise<AcquiredVolume>
  /** Rejects while the disk of a pod's own hostPath is missing. */
  requireDisk(used: UsedPath): Promise<void>
  /** The pod's containers have stopped for good. */
  release(uid: string): void
}

const SERVER_MS = 10_000

/** Watches PersistentVolumes only once the machine has a pod, a volume directory or a claim's DataCopy. */
export function watchClaimedVolumes(options: Options): ClaimedVolumes {
  const { client, log, signal } = options
  const volumes = createInformer({ client, kind: PersistentVolume, log, onChange: options.onChange })
  const requireData = createDataWaits(options.onChange, signal)
  const directories = createDirectories(volumes, requireData, options)
  const sizes = createVolumeSizes(volumes, options)
  const adopt = createAdoption(options)
  const exclusive = createExclusiveUse()
  let isFollowing = false
  const follow = () => {
    if (!isFollowing) void group('persistent volumes', [volumes, directories, sizes]).start(signal)
    isFollowing = true
  }
  if (directories.exist()) follow()
  options.transfers?.subscribe(follow)
  const followForCopies = (): void => {
    if (options.copies?.informer.groups(volumeOfCopy).size) follow()
  }
  options.copies?.informer.subscribe(followForCopies)
  followForCopies()
  return {
    requireDisk: (used) =>
      requireData(JSON.stringify(used), async () => {
        const problem = await findHostPathProblem(used, options)
        return problem && `hostPath ${used.path} is missing on machine ${options.machineName}: ${problem}`
      }),
    sync: (pods) => {
      exclusive.keep(pods)
      adopt(pods)
      if (pods.length > 0) follow()
    },
    acquire: async (pod, name, claim) => {
      if (claim === undefined) throw new Error(`persistentvolumeclaim "${name}" not found`)
      follow()
      await withDeadline(signal, SERVER_MS, () => volumes.ready).catch(() => undefined) // reported as unbound
      const { volumeName = '', accessModes = [] } = claim.spec
      const volume = volumes.get(volumeName)
      // After a restore of the server, the claim can be back while the cache still has its volume as released.
      if (
        volume === undefined ||
        volume.spec.claimRef?.uid !== claim.metadata.uid ||
        volume.status?.phase === 'Released'
      ) {
        const message =
          claim.status?.phase === 'Lost'
            ? `persistentvolumeclaim "${name}" has lost its volume ${volumeName}; recreate the volume, or restore a backup: flotilla volume restore pvc/${claim.metadata.namespace}/${name}`
            : `persistentvolumeclaim "${name}" is not bound to a volume yet`
        throw new ContainerError('FailedMount', message, () => volumes.get(volumeName) !== volume)
      }
      const obstacle = await findObstacle(volume, name, directories, options)
      if (obstacle) throw new ContainerError('FailedMount', obstacle, () => volumes.get(volumeName) !== volume)
      if (accessModes.includes('ReadWriteOncePod')) exclusive.take(pod, claim)
      const { nfs, mountOptions, volumeMode } = volume.spec
      if (volumeMode === 'Block') throw new Error(`volume ${volumeName} has volumeMode Block, which is not supported`)
      if (nfs) return { nfs: { ...nfs, mountOptions } }
      const path = await pathOf(volume, isFirstUse(volume, pod, name), directories, options)
      return { path, supportsFsGroup: volume.spec.hostPath === undefined, origin: findOrigin(volume, claim) }
    },
    release: exclusive.release,
  }
}

/** Why the bound volume cannot be used here until it changes. */
async function findObstacle(
  volume: Volume,
  claimName: string,
  directories: Directories,
  { machineName }: Options,
): Promise<string | undefined> {
  const { name } = volume.metadata
  if (heldBy(volume)) return `persistentvolumeclaim "${claimName}" is being moved or restored`
  const successor = await directories.findSuccessor(volume)
  if (successor) return describeSuperseded(name, successor)
  const pinned = pinnedMachine(volume) ?? machineName
  return pinned === machineName ? undefined : `the data of volume ${name} is on machine ${pinned}; run the pod there`
}

/** Records the disks of each started pod once. Those of persistent volumes are recorded with their reports. */
function createAdoption(options: Options): (pods: readonly Readonly<Pod>[]) => void {
  let adopted = new Set<string>()
  return (pods) => {
    const started = pods.filter(({ status }) => status?.phase === 'Running')
    for (const pod of started.filter((each) => !adopted.has(uidOf(each))))
      adoptHostPaths(pod, options).catch((err: unknown) => options.log.warn({ err }, 'failed to record a disk'))
    adopted = new Set(started.map(uidOf))
  }
}

/** A volume is named after the claim that it was provisioned for, or after the transfer that created it. */
function findOrigin(volume: Volume, claim: Claim): VolumeOrigin {
  if (directoryMachine(volume) === undefined) return 'external'
  return volume.metadata.name === `pvc-${claim.metadata.uid}` ? 'provisioned' : 'transferred'
}

async function pathOf(volume: Volume, isNew: boolean, directories: Directories, options: Options): Promise<string> {
  const { name } = volume.metadata
  const { hostPath, local } = volume.spec
  if (hostPath || local) {
    await checkAffinity(volume, options)
    return directories.userPathOf(volume)
  }
  const machine = directoryMachine(volume)
  if (machine === undefined) throw new Error(`volume ${name} is of a type that is not supported`)
  if (machine !== options.machineName) throw new Error(`volume ${name} is on machine ${machine}`)
  return directories.pathOf(volume, isNew)
}

/** A pod with `spec.nodeName` bypasses the scheduler, and the same path on another machine is other data. */
async function checkAffinity(volume: Volume, { client, machineName, signal }: Options): Promise<void> {
  if (volume.spec.nodeAffinity?.required === undefined) return
  const get = (stop: AbortSignal) => client.get(Machine, machineName, { signal: stop })
  // Containers must still restart while the server is unreachable.
  const machine = await withDeadline(signal, SERVER_MS, get).catch(() => undefined)
  if (machine && !isReachableFrom(volume, machine))
    throw new Error(`the nodeAffinity of volume ${volume.metadata.name} excludes machine ${machineName}`)
}

function hasUsed(pod: Readonly<Pod>, claimName: string): boolean {
  return (pod.spec.volumes ?? []).some(
    (volume) => volumeClaimName(pod.metadata.name, volume) === claimName && hasMounted(pod, volume.name),
  )
}

/**
 * Whether a missing directory is one that was never created. A volume of release 0.1.0 has no state; it is new only for
 * the pod that it was provisioned for, which is older than the volume.
 */
function isFirstUse(volume: Volume, pod: Readonly<Pod>, claimName: string): boolean {
  if (hasUsed(pod, claimName)) return false
  const state = directoryState(volume)
  if (state !== undefined) return state === 'Pending'
  return Date.parse(pod.metadata.creationTimestamp ?? '') <= Date.parse(volume.metadata.creationTimestamp ?? '')
}

/** The scheduler does not count terminating pods, and never sees a pod with `spec.nodeName`. */
function createExclusiveUse() {
  /** Keyed by the claim's uid. After an agent restart, the pods' statuses show the holder. */
  const holders = new Map<string, Readonly<Pod>>()
  let unfinished: readonly Readonly<Pod>[] = []
  const holderOf = ({ metadata: { uid = '', name, namespace } }: Claim) =>
    holders.get(uid) ?? unfinished.find((pod) => pod.metadata.namespace === namespace && hasUsed(pod, name))
  return {
    keep: (pods: readonly Readonly<Pod>[]): void => {
      unfinished = pods
    },
    take: (pod: Readonly<Pod>, claim: Claim): void => {
      const { name, uid = '' } = claim.metadata
      const holder = holderOf(claim) ?? pod
      if (uidOf(holder) !== uidOf(pod) && !hasUsed(pod, name)) {
        const message = `persistentvolumeclaim "${name}" is ReadWriteOncePod and in use by pod ${holder.metadata.name}`
        throw new ContainerError('FailedMount', message, () => holderOf(claim) === undefined)
      }
      holders.set(uid, pod)
    },
    release: (uid: string): void => {
      for (const [claim, holder] of holders) if (uidOf(holder) === uid) holders.delete(claim)
    },
  }
}
