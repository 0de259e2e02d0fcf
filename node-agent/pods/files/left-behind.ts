/**
 * The data of a `VOLUME` that its workload runs without. It is reported, and does not expire, until the user
 * removes its directory, its Compose service or its namespace.
 */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { LeftBehindData } from '../../../crds/machine/left-behind-data.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { wasEvictedForDisk } from './handover.ts'
import { type FilesRecord, type KeptVolume, listVolumes, type StoredVolume } from './store.ts'
import { hasWrittenFiles } from './trees.ts'
import { listUnmountedData } from './unmounted.ts'

const MAX_REPORTED = 100
/** The image chooses the path, and must not be able to inflate the Machine. */
const MAX_PATH_LENGTH = 200

/** The Machine's `status.leftBehindData`, oldest first. */
export function listLeftBehind(records: readonly FilesRecord[]): LeftBehindData[] {
  const entries = records.flatMap((record) => {
    const { namespace, serviceName, key = '' } = record
    const workload = serviceName === undefined ? key : `${namespace}/Service/${serviceName}`
    return listLeftVolumes(record).map(({ path, source, leftBehindAtMs = 0 }) => ({
      workload,
      path: path.slice(0, MAX_PATH_LENGTH),
      directory: source,
      since: formatTime(new Date(leftBehindAtMs)),
    }))
  })
  const oldestFirst = entries.sort((a, b) => a.since.localeCompare(b.since) || a.directory.localeCompare(b.directory))
  return oldestFirst.slice(0, MAX_REPORTED)
}

export function listLeftVolumes(record: FilesRecord): StoredVolume[] {
  return listVolumes(record).filter(({ leftBehindAtMs }) => leftBehindAtMs !== undefined)
}

/**
 * Whether a pod outside a Compose service has had to leave, and its controller replaces it. Deleting or updating such a
 * pod gives its data up, as in Kubernetes. `pod` is undefined if the API has dropped it, as it does on a lost machine.
 */
export function wasDisplaced(record: FilesRecord, pod: Readonly<Pod> | undefined): boolean {
  if (record.serviceName !== undefined || record.key === undefined || !record.hasController) return false
  return pod === undefined || (findDisruptionTarget(pod.status) !== undefined && !wasEvictedForDisk(pod))
}

/** Marks the data that the last container has used. Returns `record` itself if there is nothing new to mark. */
export async function leaveBehind(record: FilesRecord, nowMs: number): Promise<FilesRecord> {
  const unmarked = (await listUnmountedData(record)).filter(({ leftBehindAtMs }) => leftBehindAtMs === undefined)
  return changeVolumes(record, unmarked, (volume) => ({ ...volume, leftBehindAtMs: nowMs }))
}

/** Unmarks the data that the user has removed, or all of it if its owner is gone. The undo period then begins again. */
export async function giveUp(record: FilesRecord, isOwnerGone: boolean, nowMs: number): Promise<FilesRecord> {
  const unwanted: StoredVolume[] = []
  for (const volume of listLeftVolumes(record))
    if (isOwnerGone || !(await hasWrittenFiles(volume.source, volume))) unwanted.push(volume)
  if (unwanted.length === 0) return record
  const restart = (sinceMs: number | undefined) => (sinceMs === undefined ? undefined : nowMs)
  return changeVolumes({ ...record, retiredAtMs: restart(record.retiredAtMs) }, unwanted, (volume) => ({
    ...volume,
    leftBehindAtMs: undefined,
    unusedSinceMs: restart(volume.unusedSinceMs),
  }))
}

/** For a successor, which gets the data that the last container has used. */
export function takeBack(record: FilesRecord): FilesRecord {
  const used = listLeftVolumes(record).filter(({ unusedSinceMs }) => unusedSinceMs === undefined)
  return changeVolumes(record, used, (volume) => ({ ...volume, leftBehindAtMs: undefined }))
}

function changeVolumes(
  record: FilesRecord,
  chosen: readonly KeptVolume[],
  change: (volume: KeptVolume) => KeptVolume,
): FilesRecord {
  if (chosen.length === 0) return record
  const changeIfChosen = <T extends KeptVolume>(volume: T): T =>
    chosen.some(({ path }) => path === volume.path) ? { ...volume, ...change(volume) } : volume
  const holder = record.holder && { ...record.holder, volumes: record.holder.volumes.map(changeIfChosen) }
  return { ...record, holder, volumes: record.volumes.map(changeIfChosen) }
}
