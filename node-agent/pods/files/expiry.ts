/** Retires the files that no pod will use again, and erases them after seven days, or earlier if the disk fills. */
import { existsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { UNDO_PERIOD_MS } from '../../../crds/machine/deleted-claims.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { successionKey } from '../../../lib/workloads/container-files.ts'
import { isActive, isTerminal } from '../../../lib/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import type { ErasureCause } from '../../data-copies/erase.ts'
import { belongsTo, hasEndpoints, readOwner } from './owners.ts'
import { type FilesRecord, type FilesStore, filesDirectory, volumeDirectory } from './store.ts'
import { hasWrittenFiles } from './trees.ts'

export interface ExpiryHost {
  readonly store: FilesStore
  readonly client: ApiClient
  readonly listPods: () => readonly Readonly<Pod>[]
  /** Reports to the operator. */
  readonly notify: (type: 'Normal' | 'Warning', reason: string, message: string) => void
  readonly isDiskLow: (directory: string) => Promise<boolean>
  readonly signal: AbortSignal
}

/** The time in which a replica's successor appears, while the other replicas keep running. */
const REPLICA_HANDOVER_MS = 60_000
/** The time to delete a workload, and to create it again with a volume. */
const WORKLOAD_HANDOVER_MS = 3_600_000
/** Above the threshold at which the disk is reported, and below that at which unused images are removed. */
const LOW_SPACE = { fraction: 0.12, bytes: 120 * 2 ** 30 }

export async function isDiskLow(directory: string): Promise<boolean> {
  const { blocks, bavail, bsize, files, ffree } = await statfs(directory)
  const minBytes = Math.min(LOW_SPACE.fraction * blocks * bsize, LOW_SPACE.bytes)
  return bavail * bsize < minBytes || ffree < LOW_SPACE.fraction * files
}

export async function hasVolumeData(record: FilesRecord): Promise<boolean> {
  for (const volume of record.volumes)
    if (await hasWrittenFiles(volumeDirectory(record, volume.path), volume)) return true
  return false
}

/** One record's failure does not delay the others. Rejects with the first. */
export async function expireFiles(host: ExpiryHost, nowMs: number): Promise<void> {
  const { store } = host
  const errors: unknown[] = []
  const onError = (error: unknown): void => void errors.push(error)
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
  const { store, notify } = host
  const record = store.get(id)
  if (record === undefined) return
  const directory = filesDirectory(record)
  const findCause = async (sinceMs: number): Promise<ErasureCause | undefined> => {
    if (nowMs - sinceMs >= UNDO_PERIOD_MS) return 'Expired'
    if (!existsSync(directory) || !(await host.isDiskLow(directory))) return undefined
    notify('Warning', 'ContainerFilesErased', `the disk is filling up, so ${describeFiles(record)} are erased early`)
    return 'DiskLow'
  }
  await store.exclusively(record, async () => {
    if (store.get(id) !== record) return
    const cause = isUnused(record, host) ? await findCause(record.retiredAtMs ?? nowMs) : undefined
    if (cause) return store.remove(record, cause)
    let { volumes } = record
    for (const { path, unusedSinceMs } of record.volumes) {
      const volumeCause = unusedSinceMs === undefined ? undefined : await findCause(unusedSinceMs)
      if (volumeCause === undefined) continue
      await store.erase(volumeDirectory(record, path), volumeCause)
      volumes = volumes.filter((volume) => volume.path !== path)
    }
    if (volumes !== record.volumes) await store.save({ ...record, volumes })
  })
}

/** Includes a finished pod whose containers were removed for space, because it may be the one that filled the disk. */
function isUnused(record: FilesRecord, { listPods }: ExpiryHost): boolean {
  const { retiredAtMs, releasedAtMs, serviceName, holder, podUid } = record
  if (serviceName !== undefined) return retiredAtMs !== undefined
  if (releasedAtMs !== undefined) return true
  return holder === undefined && listPods().some((pod) => uidOf(pod) === podUid && isTerminal(pod))
}

async function retireIfAbandoned(record: FilesRecord, host: ExpiryHost, nowMs: number): Promise<void> {
  const { store, notify } = host
  const cause = record.retiredAtMs === undefined ? await findAbandonment(record, host, nowMs) : undefined
  if (cause === undefined) return
  await store.exclusively(record, async () => {
    if (store.get(record.id) !== record) return
    await store.save({ ...record, retiredAtMs: nowMs })
    if (!(await hasVolumeData(record))) return
    const kept = `${describeFiles(record)} stay in ${filesDirectory(record)} for seven days`
    if (cause === 'Removed') notify('Normal', 'ContainerFilesKept', kept)
    else notify('Warning', 'ContainerFilesLeftBehind', `its service runs without them, so ${kept}`)
  })
}

/** A stopped Compose service keeps its files for as long as it exists, unless it has started without them. */
async function findAbandonment(
  record: FilesRecord,
  { store, client, listPods, signal }: ExpiryHost,
  nowMs: number,
): Promise<'Removed' | 'Replaced' | undefined> {
  const { releasedAtMs, serviceName, key, container } = record
  const handoverMs = serviceName === undefined ? WORKLOAD_HANDOVER_MS : REPLICA_HANDOVER_MS
  if (releasedAtMs === undefined || nowMs - releasedAtMs < handoverMs) return undefined
  if (serviceName === undefined || !belongsTo(record, await readOwner(client, record, signal))) return 'Removed'
  if (!(await hasEndpoints(client, record, signal))) return undefined
  const isSuccessor = (pod: Readonly<Pod>): boolean =>
    successionKey(pod) === key && isActive(pod) && store.find(uidOf(pod), container) === undefined
  return listPods().some(isSuccessor) ? undefined : 'Replaced'
}
