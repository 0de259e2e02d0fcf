/**
 * The volumes of the pods on this machine. Volumes that are built from API objects are kept up to date while the pod
 * exists, and those that may hold secrets are stored in memory.
 */
import { rm } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import type { MountSettings } from 'dockerode'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import type { Engine } from '../engine.ts'
import { ContainerError } from '../start-failure.ts'
import type { ClaimedVolumes } from './claimed.ts'
import type { FileSources } from './files.ts'
import { cleanUpFills } from './fill-from-image.ts'
import { type ImageVolumesRequest, mountImageVolumes } from './image-volumes.ts'
import { type MountsRequest, prepareMounts, type VolumeMount } from './mounts.ts'
import { listEmptyDirs, podDirectory, repairPodDirectory } from './pod-directories.ts'
import { unstageSubPaths } from './sub-path.ts'
import { findVolumeType, VOLUME_TYPES } from './types/index.ts'

export interface Volumes {
  /** Reports all pods on this machine. Those that have finished release their claims and subPath mounts. */
  sync(pods: readonly Readonly<Pod>[]): void
  /** Prepares the container's mounts. Rejects with a ContainerError if a volume cannot be mounted. */
  mounts(request: MountsRequest): Promise<VolumeMount[]>
  /** Fills empty volumes, and prepares the mounts of the image's `VOLUME` paths. Rejects with a ContainerError. */
  mountImageVolumes(request: ImageVolumesRequest): Promise<MountSettings[]>
  /** Updates the files of the volumes that have been set up. */
  refresh(sources: FileSources): Promise<void>
  /** Deletes the emptyDirs on disk of a pod that is not running. Its next start recreates them. */
  clearEmptyDirs(pod: Readonly<Pod>): Promise<void>
  /** Removes everything that is left of a pod's volumes, except persistent data. */
  forget(uid: string): Promise<void>
}

export function createVolumes(engine: Engine, dataDir: string, claimed: ClaimedVolumes): Volumes {
  const host = { engine, dataDir, claimed }
  const serialize = keyedLimiter()
  const released = new Set<string>()
  let current: readonly Readonly<Pod>[] = []
  // A subPathExpr may depend on labels and annotations, so a change of them is worth a retry.
  const isRelabeled = ({ metadata: { uid, labels, annotations } }: Readonly<Pod>): boolean => {
    const now = current.find(({ metadata }) => metadata.uid === uid)?.metadata
    return now !== undefined && !isDeepStrictEqual([now.labels, now.annotations], [labels, annotations])
  }
  return {
    sync: (pods) => {
      current = pods
      claimed.sync(pods.filter((pod) => !isTerminal(pod)))
      for (const uid of pods.filter(isTerminal).map(uidOf)) {
        if (released.has(uid)) continue
        released.add(uid)
        claimed.release(uid)
        // The next call retries, and `forget` reports an error that persists.
        serialize(uid, () => unstageSubPaths(uid)).catch(() => released.delete(uid))
      }
    },
    mounts: async (request) => {
      const { pod } = request.sources.downwardApi
      try {
        await serialize(uidOf(pod), () => repairPodDirectory(dataDir, uidOf(pod)))
        return await serialize(uidOf(pod), () => prepareMounts(request, host))
      } catch (error) {
        if (!(error instanceof ContainerError)) throw error
        throw new ContainerError(error.reason, error.message, () => error.hasChanged?.() === true || isRelabeled(pod))
      }
    },
    mountImageVolumes: (request) => serialize(uidOf(request.pod), () => mountImageVolumes(request, host)),
    refresh: (sources) =>
      serialize(uidOf(sources.downwardApi.pod), async () => {
        const { pod } = sources.downwardApi
        for (const volume of pod.spec.volumes ?? [])
          await findVolumeType(volume).refresh?.({ ...host, pod, volume, sources })
      }),
    clearEmptyDirs: (pod) =>
      serialize(uidOf(pod), async () => {
        await unstageSubPaths(uidOf(pod))
        for (const directory of listEmptyDirs(dataDir, pod)) await rm(directory, { recursive: true, force: true })
      }),
    forget: (uid) =>
      serialize(uid, async () => {
        claimed.release(uid)
        released.delete(uid)
        await unstageSubPaths(uid)
        await cleanUpFills(uid, host)
        for (const type of VOLUME_TYPES) await type.tearDown?.(uid, host)
        await rm(podDirectory(dataDir, uid), { recursive: true, force: true })
      }),
  }
}
