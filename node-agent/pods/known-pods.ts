/**
 * The pods of this machine: static pods, and those from the API server or, until the informer has synced, from
 * checkpoints on disk. A pod is checkpointed before its sandbox is created, so without pods and checkpoints Docker
 * holds nothing to manage.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type BoundObjects, isStaticUid, uidOf } from '../bound-objects.ts'
import type { ObjectCache } from '../object-cache.ts'
import type { StaticObjectSource } from '../static/index.ts'
import { type AllocatedPod, allocatePods, type MachineRoom, withAllocatedSize } from './resize/allocation.ts'
import { ContainerError } from './start-failure.ts'

export interface PodManager {
  list(): readonly Readonly<Pod>[]
  /** The same pods, each with the size that the machine has accepted. */
  listAllocated(): readonly AllocatedPod[]
  /** Checkpoints new and changed pods with the resizes that fit, and returns the result. Calls must not overlap. */
  checkpoint(pods: readonly Readonly<Pod>[]): Promise<readonly AllocatedPod[]>
  /** Throws if the pod could not be checkpointed; nothing may be created for it until then. */
  requireCheckpoint(uid: string): void
  /** Whether the informer has synced, so that a pod missing from `list` may be removed. */
  hasSynced(): boolean
  /** The UIDs of all checkpoints. */
  checkpointedUids(): readonly string[]
  /** Whether Docker may hold any of the agent's containers. */
  hasPods(): boolean
  /** Remembers the status of a static pod, which may be stored nowhere else. */
  rememberStatus(uid: string, status: PodStatus): void
  forget(uid: string): Promise<void>
}

interface Options {
  readonly bound: BoundObjects<Pod>
  readonly ready: Promise<void>
  /** True once the wait for the API server has timed out; checkpoints are used until the informer syncs. */
  readonly hasServerWaitExpired: () => boolean
  readonly staticPods: Pick<StaticObjectSource<Pod>, 'list'>
  readonly checkpoints: ObjectCache<Pod>
  readonly room: () => MachineRoom
  readonly log: Logger
}

/** Only the outline, because another release may have written the checkpoint. */
const Checkpoint = z.object({
  metadata: z.object({ name: z.string() }),
  spec: z.object({ containers: z.array(z.object({ name: z.string() })) }),
})

const CHECKPOINT_FAILURE_REASON = 'CreatePodSandboxError'

export async function openPodManager({
  bound,
  ready,
  hasServerWaitExpired,
  staticPods,
  checkpoints,
  room,
  log,
}: Options): Promise<PodManager> {
  const kept = new Map<string, AllocatedPod>(await checkpoints.load((pod) => Checkpoint.parse(pod)))
  let areSynced = false
  let failure: unknown
  const copy = async (pods: readonly Readonly<Pod>[]): Promise<boolean> => {
    try {
      await checkpoints.save(pods)
      return true
    } catch (error) {
      if (failure === undefined) log.error({ err: error }, 'failed to checkpoint new pods; they will not start')
      failure = error
      return false
    }
  }
  void ready.then(() => {
    areSynced = true
  })
  const apiPods = () =>
    (areSynced ? bound.list() : hasServerWaitExpired() ? [...kept.values()] : []).filter(
      (pod) => !isMirror(pod) && !isStaticUid(uidOf(pod)),
    )
  const files = trackStaticPods(staticPods, kept, (uid) => bound.get(uid)?.status)
  const list = () => [...apiPods(), ...files.list()]
  return {
    list,
    listAllocated: () => list().map((pod) => withAllocatedSize(pod, kept.get(uidOf(pod)))),
    checkpoint: async (desired) => {
      const pods = allocatePods(desired, kept, room, Date.now())
      const unsaved = new Set(pods.filter((pod) => !isSameSpec(kept.get(uidOf(pod)), pod)))
      if (unsaved.size > 0 && (await copy([...unsaved]))) unsaved.clear()
      // One file that cannot be replaced fails the whole batch.
      if (unsaved.size > 1) for (const pod of unsaved) if (await copy([pod])) unsaved.delete(pod)
      if (unsaved.size === 0) failure = undefined
      for (const pod of pods) if (!unsaved.has(pod)) kept.set(uidOf(pod), pod)
      return pods.map((pod) => (unsaved.has(pod) ? withoutUnsavedResize(pod, kept.get(uidOf(pod)), failure) : pod))
    },
    requireCheckpoint: (uid) => {
      const why = errorMessage(failure)
      if (!kept.has(uid))
        throw new ContainerError(CHECKPOINT_FAILURE_REASON, `failed to checkpoint the pod on the machine: ${why}`, () =>
          kept.has(uid),
        )
    },
    checkpointedUids: () => [...kept.keys()],
    hasSynced: () => areSynced,
    hasPods: () => kept.size > 0 || staticPods.list().length > 0 || apiPods().length > 0,
    rememberStatus: files.note,
    forget: async (uid) => {
      await checkpoints.remove([uid])
      kept.delete(uid)
      files.forget(uid)
    },
  }
}

/** A restarted agent would take back a resize that is not on disk. */
function withoutUnsavedResize(pod: AllocatedPod, checkpoint: AllocatedPod | undefined, failure: unknown): AllocatedPod {
  if (pod.resized === checkpoint?.resized) return pod
  const { resized: _unsaved, ...desired } = pod
  const message = `failed to checkpoint the pod on the machine: ${errorMessage(failure)}`
  return { ...withAllocatedSize(desired, checkpoint), pendingResize: { reason: 'Deferred', message } }
}

function isSameSpec(copy: Readonly<Pod> | undefined, { spec }: Readonly<Pod>): boolean {
  return copy?.spec === spec || isDeepStrictEqual(copy?.spec, spec)
}

/** A static pod that leaves its manifest terminates as if deleted; a successor with the same name waits for it. */
function trackStaticPods(
  own: Pick<StaticObjectSource<Pod>, 'list'>,
  kept: ReadonlyMap<string, Readonly<Pod>>,
  shownStatus: (uid: string) => PodStatus | undefined,
) {
  const statuses = new Map<string, PodStatus>()
  const endings = new Map<string, string>()
  const withStatus = (pod: Readonly<Pod>): Readonly<Pod> => {
    const uid = uidOf(pod)
    const shown = shownStatus(uid)
    // A newly created mirror pod has no status yet.
    const status = shown?.startTime ? shown : statuses.get(uid)
    return status ? { ...pod, status } : pod
  }
  const asEnding = (pod: Readonly<Pod>): Readonly<Pod> => {
    const deletionTimestamp = endings.get(uidOf(pod)) ?? new Date().toISOString()
    endings.set(uidOf(pod), deletionTimestamp)
    return { ...pod, metadata: { ...pod.metadata, deletionTimestamp } }
  }
  return {
    list: (): readonly Readonly<Pod>[] => {
      const wanted = new Set(own.list().map(uidOf))
      const leaving = [...kept.values()].filter((pod) => isStaticUid(uidOf(pod)) && !wanted.has(uidOf(pod)))
      const names = new Set(leaving.map(keyOf))
      return [...leaving.map(asEnding), ...own.list().filter((pod) => !names.has(keyOf(pod)))].map(withStatus)
    },
    note: (uid: string, status: PodStatus): void => {
      if (isStaticUid(uid)) statuses.set(uid, status)
    },
    forget: (uid: string): void => {
      statuses.delete(uid)
      endings.delete(uid)
    },
  }
}
