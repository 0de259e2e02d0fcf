/** Retires the files that no pod will use again, and erases them after seven days, or earlier if the disk fills. */
import { existsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { successionKey } from '../../../lib/workloads/container-files.ts'
import { isActive } from '../../../lib/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import { belongsTo, hasEndpoints, readOwner } from './owners.ts'
import {
  type FilesRecord,
  type FilesStore,
  filesDirectory,
  type KeptVolume,
  layerDirectory,
  volumeDirectory,
} from './store.ts'
import { discardTree, hasWrittenFiles } from './trees.ts'

export interface ExpiryHost {
  readonly store: FilesStore
  readonly client: ApiClient
  readonly listPods: () => readonly Readonly<Pod>[]
  /** Reports to the operator. */
  readonly notify: (reason: string, message: string) => void
  readonly isDiskLow: (directory: string) => Promise<boolean>
  readonly signal: AbortSignal
}

export const RETENTION_MS = 7 * 86_400_000
/** The time in which a replica's successor appears, while the other replicas keep running. */
const REPLICA_HANDOVER_MS = 60_000
/** The time to delete a workload, and to create it again with a volume. */
const WORKLOAD_HANDOVER_MS = 3_600_000
/** Above the thresholds at which the machine is reported and pods are evicted. */
const LOW_SPACE = { fraction: 0.15, bytes: 150 * 2 ** 30 }

export async function isDiskLow(directory: string): Promise<boolean> {
  const { blocks, bavail, bsize, files, ffree } = await statfs(directory)
  const minBytes = Math.min(LOW_SPACE.fraction * blocks * bsize, LOW_SPACE.bytes)
  return bavail * bsize < minBytes || ffree < LOW_SPACE.fraction * files
}

export async function hasData(record: FilesRecord): Promise<boolean> {
  if (existsSync(layerDirectory(record))) return true
  for (const volume of record.volumes)
    if (await hasWrittenFiles(volumeDirectory(record, volume.path), volume)) return true
  return false
}

/** One record's failure does not delay the others. Rejects with the first. */
export async function expireFiles(host: ExpiryHost, nowMs: number): Promise<void> {
  const oldestFirst = host.store.list().toSorted((a, b) => unusedSince(a) - unusedSince(b))
  const errors: unknown[] = []
  for (const record of oldestFirst) await expireRecord(record, host, nowMs).catch((error) => errors.push(error))
  if (errors.length > 0) throw errors[0]
}

function unusedSince({ retiredAtMs, volumes }: FilesRecord): number {
  const times = [retiredAtMs, ...volumes.map(({ unusedSinceMs }) => unusedSinceMs)]
  return Math.min(...times.map((time) => time ?? Number.MAX_SAFE_INTEGER))
}

async function expireRecord(record: FilesRecord, host: ExpiryHost, nowMs: number): Promise<void> {
  const { store, notify } = host
  const ifUnchanged = (task: () => Promise<unknown>) =>
    store.exclusively(record, async () => store.get(record.id) === record && task())
  const directory = filesDirectory(record)
  const subject = `the files of container "${record.container}" of pod ${record.namespace}/${record.podName}`
  if (record.retiredAtMs === undefined && (await isAbandoned(record, host, nowMs))) {
    const isRetired = await ifUnchanged(() => store.save({ ...record, retiredAtMs: nowMs }))
    if (isRetired)
      notify('ContainerFilesKept', `${subject} are no longer used, and stay in ${directory} for seven days`)
    return
  }
  const isDue = async (sinceMs: number | undefined): Promise<boolean> => {
    if (sinceMs === undefined) return false
    if (nowMs - sinceMs >= RETENTION_MS || !existsSync(directory)) return true
    if (!(await host.isDiskLow(directory))) return false
    notify('ContainerFilesErased', `the disk is filling up, so ${subject} that are no longer used are erased early`)
    return true
  }
  if (await isDue(record.retiredAtMs)) return void (await ifUnchanged(() => store.remove(record)))
  const expired: KeptVolume[] = []
  for (const volume of record.volumes) if (await isDue(volume.unusedSinceMs)) expired.push(volume)
  if (expired.length === 0) return
  await ifUnchanged(async () => {
    for (const { path } of expired) await discardTree(volumeDirectory(record, path))
    await store.save({ ...record, volumes: record.volumes.filter((volume) => !expired.includes(volume)) })
  })
}

/** A stopped Compose service keeps its files for as long as it exists, unless it has started without them. */
async function isAbandoned(record: FilesRecord, host: ExpiryHost, nowMs: number): Promise<boolean> {
  const { store, client, signal } = host
  const { releasedAtMs, serviceName, key, container } = record
  if (releasedAtMs === undefined) return false
  if (serviceName === undefined) return nowMs - releasedAtMs >= WORKLOAD_HANDOVER_MS
  if (nowMs - releasedAtMs < REPLICA_HANDOVER_MS) return false
  if (!belongsTo(record, await readOwner(client, record, signal))) return true
  if (!(await hasEndpoints(client, record, signal))) return false
  const isSuccessor = (pod: Readonly<Pod>): boolean =>
    successionKey(pod) === key && isActive(pod) && store.find(uidOf(pod), container) === undefined
  return !host.listPods().some(isSuccessor)
}
