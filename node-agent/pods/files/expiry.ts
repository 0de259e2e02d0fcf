/** Retires the files that no pod will use again, and erases them after seven days, or earlier if the disk fills. */
import { existsSync } from 'node:fs'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { UNDO_PERIOD_MS } from '../../../lib/domain/data-copies/deleted-claims.ts'
import { successionKey } from '../../../lib/domain/workloads/container-files.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { isActive, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import type { ErasureCause } from '../../data-copies/erase.ts'
import { giveUp, leaveBehind, listLeftVolumes, wasDisplaced } from './left-behind.ts'
import { checkOwner, hasEndpoints } from './owners.ts'
import { type FilesRecord, type FilesStore, filesDirectory, volumeDirectory } from './store.ts'
import { hasWrittenFiles } from './trees.ts'

export interface ExpiryHost {
  readonly store: FilesStore
  readonly client: ApiClient
  readonly listPods: () => readonly Readonly<Pod>[]
  /** Reports to the operator. */
  readonly notify: (reason: string, message: string) => void
  readonly noteEarlyErasure: (owner: string) => void
  readonly isDiskFilling: (directory: string) => Promise<boolean>
  readonly signal: AbortSignal
}

/** The time in which a replica's successor appears, while the other replicas keep running. */
const REPLICA_HANDOVER_MS = 60_000
/** The time to delete a workload, and to create it again with a volume. */
const WORKLOAD_HANDOVER_MS = 3_600_000

export async function hasVolumeData(record: FilesRecord): Promise<boolean> {
  return (await listDataDirectories(record)).length > 0
}

async function listDataDirectories(record: FilesRecord): Promise<string[]> {
  const directories: string[] = []
  for (const volume of record.volumes) {
    const directory = volumeDirectory(record, volume.path)
    if (await hasWrittenFiles(directory, volume)) directories.push(directory)
  }
  return directories
}

/** One record's failure does not delay the others. Rejects with the first. */
export async function expireFiles(host: ExpiryHost, nowMs: number): Promise<void> {
  const { store } = host
  const errors: unknown[] = []
  const onError = (error: unknown): void => void errors.push(error)
  for (const record of store.list()) await reviewLeftBehind(record, host, nowMs).catch(onError)
  const oldestFirst = store.list().toSorted((a, b) => unusedSince(a) - unusedSince(b))
  for (const { id } of oldestFirst) await eraseIfDue(id, host, nowMs).catch(onError)
  for (const record of store.list()) await retireIfAbandoned(record, host, nowMs).catch(onError)
  if (errors.length > 0) throw errors[0]
}

function unusedSince({ releasedAtMs, volumes }: FilesRecord): number {
  const times = [releasedAtMs, ...volumes.map(({ unusedSinceMs }) => unusedSinceMs)]
  return Math.min(...times.map((time) => time ?? Number.MAX_SAFE_INTEGER))
}

function describeFiles({ container, namespace, podName }: FilesRecord): string {
  return `the unused files of container "${container}" of pod ${namespace}/${podName}`
}

async function eraseIfDue(id: string, host: ExpiryHost, nowMs: number): Promise<void> {
  const { store } = host
  const record = store.get(id)
  if (record === undefined) return
  const directory = filesDirectory(record)
  const findCause = async (sinceMs: number): Promise<ErasureCause | undefined> => {
    if (nowMs - sinceMs >= UNDO_PERIOD_MS) return 'Expired'
    if (!existsSync(directory) || !(await host.isDiskFilling(directory))) return undefined
    host.noteEarlyErasure(`pod/${record.namespace}/${record.podName}`)
    return 'DiskLow'
  }
  await store.exclusively(record, async () => {
    if (store.get(id) !== record) return
    const cause = isUnused(record, host) ? await findCause(record.retiredAtMs ?? nowMs) : undefined
    if (cause) return store.remove(record, cause)
    let { volumes } = record
    for (const { path, unusedSinceMs, leftBehindAtMs } of record.volumes) {
      if (unusedSinceMs === undefined || leftBehindAtMs !== undefined) continue
      const volumeCause = await findCause(unusedSinceMs)
      if (volumeCause === undefined) continue
      await store.erase(volumeDirectory(record, path), volumeCause)
      volumes = volumes.filter((volume) => volume.path !== path)
    }
    if (volumes !== record.volumes) await store.save({ ...record, volumes })
  })
}

/** Includes a finished pod whose containers were removed for space, because it may be the one that filled the disk. */
function isUnused(record: FilesRecord, host: ExpiryHost): boolean {
  const { retiredAtMs, releasedAtMs, serviceName, holder } = record
  if (listLeftVolumes(record).length > 0) return false
  if (serviceName !== undefined) return retiredAtMs !== undefined
  if (releasedAtMs !== undefined) return true
  return holder === undefined && findFinishedPod(record, host) !== undefined
}

function findFinishedPod({ podUid }: FilesRecord, { listPods }: ExpiryHost): Readonly<Pod> | undefined {
  return listPods().find((pod) => uidOf(pod) === podUid && isTerminal(pod))
}

async function reviewLeftBehind(record: FilesRecord, host: ExpiryHost, nowMs: number): Promise<void> {
  const { store, client, signal } = host
  const finishedPod = record.retiredAtMs === undefined ? findFinishedPod(record, host) : undefined
  const isDisplaced = finishedPod !== undefined && wasDisplaced(record, finishedPod)
  if (!isDisplaced && listLeftVolumes(record).length === 0) return
  const isOwnerGone = (await checkOwner(client, record, signal)) === 'Removed'
  await store.exclusively(record, async () => {
    if (store.get(record.id) !== record) return
    const marked = isDisplaced && !isOwnerGone ? await leaveBehind(record, nowMs) : record
    const reviewed = await giveUp(marked, isOwnerGone, nowMs)
    if (reviewed !== record) await store.save(reviewed)
  })
}

async function retireIfAbandoned(record: FilesRecord, host: ExpiryHost, nowMs: number): Promise<void> {
  const { store, notify } = host
  const cause = record.retiredAtMs === undefined ? await findAbandonment(record, host, nowMs) : undefined
  if (cause === undefined) return
  await store.exclusively(record, async () => {
    if (store.get(record.id) !== record) return
    const marked = cause === 'Replaced' ? await leaveBehind(record, nowMs) : record
    await store.save({ ...marked, retiredAtMs: nowMs })
    const kept = listLeftVolumes(marked).length === 0 ? await listDataDirectories(record) : []
    if (kept.length > 0)
      notify('ContainerFilesKept', `${describeFiles(record)} stay in ${kept.join(', ')} for seven days`)
  })
}

/** A stopped Compose service keeps its files for as long as it exists, unless it has started without them. */
async function findAbandonment(
  record: FilesRecord,
  host: ExpiryHost,
  nowMs: number,
): Promise<'Removed' | 'Replaced' | undefined> {
  const { store, client, listPods, signal } = host
  const { serviceName, key, container } = record
  // A pod that the agent has evicted stays on the machine, while its service starts on another.
  const eviction = serviceName === undefined ? undefined : findDisruptionTarget(findFinishedPod(record, host)?.status)
  const releasedAtMs = record.releasedAtMs ?? (eviction && Date.parse(eviction.lastTransitionTime ?? ''))
  if (releasedAtMs === undefined) return undefined
  const releasedForMs = nowMs - releasedAtMs
  if (serviceName === undefined) return releasedForMs < WORKLOAD_HANDOVER_MS ? undefined : 'Removed'
  const owner = await checkOwner(client, record, signal)
  // Without a delay, because a new service of the same name waits for this machine until then.
  if (owner === 'Removed') return 'Removed'
  if (releasedForMs < REPLICA_HANDOVER_MS) return undefined
  if (owner === 'Lost') return 'Replaced'
  if (!(await hasEndpoints(client, record, signal))) return undefined
  const isSuccessor = (pod: Readonly<Pod>): boolean =>
    successionKey(pod) === key && isActive(pod) && store.find(uidOf(pod), container) === undefined
  return listPods().some(isSuccessor) ? undefined : 'Replaced'
}
