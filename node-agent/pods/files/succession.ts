/**
 * Gives a new pod the files of its predecessor on the machine. A Compose service gets all of them. Any other pod starts
 * without them, as on Kubernetes, unless it mounts a persistent volume where its predecessor had none.
 */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import { successionKey } from '../../../lib/domain/workloads/container-files.ts'
import { listPersistentMounts } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { isActive, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { uidOf } from '../../bound-objects.ts'
import { isRunning } from '../observed-pod.ts'
import type { PodContainer } from '../plan.ts'
import { ContainerError } from '../start-failure.ts'
import { targetOf } from '../volumes/mount-paths.ts'
import { collect, describePod, findServiceName, type HandoverHost } from './handover.ts'
import { takeBack } from './left-behind.ts'
import { belongsTo, readOwner } from './owners.ts'
import { type FilesRecord, listVolumes } from './store.ts'

export interface SuccessionHost extends HandoverHost {
  readonly client: ApiClient
  readonly signal: AbortSignal
}

const POLL_MS = 200
/** The time that a predecessor has to be removed, after its grace period. */
const REMOVAL_MS = 60_000

/** Waits for a predecessor that is stopping. Rejects with a ContainerError rather than start without its data. */
export async function inherit(pod: Readonly<Pod>, container: PodContainer, host: SuccessionHost): Promise<void> {
  const { store, client, signal } = host
  const key = successionKey(pod)
  const isWanted = (record: FilesRecord): boolean =>
    record.key === key && record.container === container.name && isUseful(record, pod, container)
  const listLeaving = () => store.list().filter((record) => isWanted(record) && isLeftByPod(record, host))
  if (key === undefined || listLeaving().length === 0) return
  const subject = { namespace: pod.metadata.namespace ?? '', serviceName: findServiceName(pod) }
  const owner = await readOwner(client, subject, signal).catch((error: unknown) => {
    throw new ContainerError('CreateContainerConfigError', `cannot find its earlier files: ${errorMessage(error)}`)
  })
  const listCandidates = () => listLeaving().filter((record) => belongsTo(record, owner))
  const graceSeconds = listCandidates().map(({ podUid }) => host.findPod(podUid)?.metadata.deletionGracePeriodSeconds)
  const waitMs = Math.max(0, ...graceSeconds.map((seconds = 0) => seconds * 1_000)) + scaledTimeout(REMOVAL_MS)
  const deadlineMs = performance.now() + waitMs
  for (;;) {
    const awaited = await store.exclusively({ key, podUid: uidOf(pod) }, () => takeOver(listCandidates(), pod, host))
    if (awaited === undefined) return
    if (performance.now() > deadlineMs) {
      if (listVolumePaths(awaited).length === 0) return
      const message = `waiting for pod ${awaited.podName} to stop, because it has the data of the image's VOLUME`
      throw new ContainerError('CreateContainerConfigError', message)
    }
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}

/** Resolves with a record to wait for, if none is available yet. */
async function takeOver(
  candidates: readonly FilesRecord[],
  pod: Readonly<Pod>,
  host: SuccessionHost,
): Promise<FilesRecord | undefined> {
  if (!isStaying(uidOf(pod), host)) return undefined
  // A pod that has finished but was not deleted is the latest.
  const releasedMs = ({ releasedAtMs }: FilesRecord): number => releasedAtMs ?? Number.MAX_SAFE_INTEGER
  const newestFirst = candidates.toSorted((a, b) => releasedMs(b) - releasedMs(a))
  const available = newestFirst.filter((record) => isAvailable(record, host))
  const chosen = available.find(({ podName }) => podName === pod.metadata.name) ?? available[0]
  if (chosen === undefined) return newestFirst[0]
  const record = takeBack(await collect(chosen, host))
  const earlierPodUids = [...record.earlierPodUids, record.podUid].filter((uid) => host.findObserved(uid))
  await host.store.save({ ...record, ...describePod(pod), earlierPodUids, attempt: -1, releasedAtMs: undefined })
  return undefined
}

export function isStaying(uid: string, { findPod }: HandoverHost): boolean {
  const pod = findPod(uid)
  return pod !== undefined && isActive(pod)
}

function isLeftByPod({ podUid, retiredAtMs }: FilesRecord, host: HandoverHost): boolean {
  return retiredAtMs === undefined && !isStaying(podUid, host)
}

function isAvailable({ podUid, container, releasedAtMs }: FilesRecord, host: SuccessionHost): boolean {
  if (releasedAtMs !== undefined) return true
  const pod = host.findPod(podUid)
  return pod !== undefined && isTerminal(pod) && !host.findObserved(podUid)?.containers.get(container)?.some(isRunning)
}

function listVolumePaths(record: FilesRecord): string[] {
  const used = listVolumes(record).filter(({ unusedSinceMs }) => unusedSinceMs === undefined)
  return used.map(({ path }) => path)
}

function isUseful(record: FilesRecord, { spec }: Readonly<Pod>, container: PodContainer): boolean {
  if (record.serviceName !== undefined) return true
  const persistent = listPersistentMounts(container, spec.volumes)
  return listVolumePaths(record).some((path) => persistent.some((mount) => isWithin(path, targetOf(mount))))
}
