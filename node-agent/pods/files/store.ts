/**
 * The records of the files that outlast a container: one for each container of a pod, which a later pod may take over.
 *
 * The files are stored in Docker's data directory, where they were written, so that keeping them is a rename. The
 * records are in the agent's, so that they expire without activating Docker.
 */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { type ErasureCause, eraseDirectory } from '../../data-copies/erase.ts'
import { openObjectCache } from '../../object-cache.ts'
import { discardTree } from './trees.ts'

const KeptVolume = z.object({
  /** In the container. */
  path: z.string(),
  /** When the first container that had the volume was created, and started. Older files are the image's. */
  createdAt: z.string(),
  startedAt: z.string().optional(),
  /** The directory of one of the pod's volumes into which a copy has begun. */
  movingTo: z.string().optional(),
  /** Since when no container mounts it. */
  unusedSinceMs: z.number().optional(),
  /** Since when its workload runs without its data. See left-behind.ts. */
  leftBehindAtMs: z.number().optional(),
})
export type KeptVolume = z.output<typeof KeptVolume>

export interface StoredVolume extends KeptVolume {
  /** On the machine. */
  readonly source: string
}

const FilesRecord = z.object({
  id: z.uuid(),
  /** Docker's data directory. */
  dockerRoot: z.string().startsWith('/'),
  namespace: z.string(),
  container: z.string(),
  /** See `successionKey`. */
  key: z.string().optional(),
  /** The Service of a Compose service, which exists from `up` to `down`. */
  serviceName: z.string().optional(),
  serviceUid: z.string().optional(),
  podUid: z.string(),
  podName: z.string(),
  podCreatedAt: z.string().optional(),
  /** The pod's last known resourceVersion. */
  podRevision: z.string().optional(),
  hasController: z.boolean().optional(),
  /** The pods that have handed the files over, and may still be on the machine. */
  earlierPodUids: z.array(z.string()),
  /** The pod's latest run that the record covers; -1 before the first. */
  attempt: z.number(),
  /** The container that has the writable layer, and the anonymous volumes that Docker has created for it. */
  holder: z
    .object({
      id: z.string(),
      volumes: z.array(KeptVolume.extend({ name: z.string(), source: z.string() })),
    })
    .optional(),
  /** The configuration and the image to which the writable layer belongs. Absent if it is not kept. */
  layerKey: z.string().optional(),
  volumes: z.array(KeptVolume),
  /** Whether a Compose service's `VOLUME` had data when last examined. Stored, so that it is known right after a boot. */
  hasUnmountedData: z.boolean().optional(),
  /** When the pod left the machine. A successor can take the files over. */
  releasedAtMs: z.number().optional(),
  /** Since when no successor is expected. */
  retiredAtMs: z.number().optional(),
})
export type FilesRecord = z.output<typeof FilesRecord>

export interface FilesStore {
  list(): readonly FilesRecord[]
  get(id: string): FilesRecord | undefined
  /** The record that the pod's container uses. */
  find(podUid: string, container: string): FilesRecord | undefined
  /** Resolves when the record is durable. */
  save(record: FilesRecord): Promise<FilesRecord>
  /** Erases the files and the record. */
  remove(record: FilesRecord, cause: ErasureCause): Promise<void>
  /** The only removal of files that a container has written. Does nothing if the directory does not exist. */
  erase(directory: string, cause: ErasureCause): Promise<void>
  /** Serializes the changes of the records that a pod could use. Read the record inside the task. */
  exclusively<T>(subject: Pick<FilesRecord, 'key' | 'podUid'>, task: () => Promise<T>): Promise<T>
}

interface RecordFile extends ApiObject {
  readonly files: FilesRecord
}

const KIND = 'ContainerFiles'

export function filesDirectory({ dockerRoot, id }: FilesRecord): string {
  return join(dockerRoot, 'flotilla-files', id)
}

export function layerDirectory(record: FilesRecord): string {
  return join(filesDirectory(record), 'layer')
}

/** The name shows the path to an operator who recovers the files. */
export function volumeDirectory(record: FilesRecord, path: string): string {
  const digest = createHash('sha256').update(path).digest('hex').slice(0, 12)
  return join(filesDirectory(record), `volume${path.replace(/\W/g, '-').slice(0, 100)}-${digest}`)
}

/** The kept directories, and the anonymous volumes that the holder still has. */
export function listVolumes(record: FilesRecord): StoredVolume[] {
  const kept = record.volumes.map((volume) => ({ ...volume, source: volumeDirectory(record, volume.path) }))
  return [...kept, ...(record.holder?.volumes ?? [])]
}

/** The files of an unreadable record are left alone. */
export async function openFilesStore(dataDir: string, log: Logger, onChange: () => void): Promise<FilesStore> {
  const files = openObjectCache<RecordFile>(dataDir, KIND)
  const records = new Map<string, FilesRecord>()
  /** Record IDs by `POD-UID/CONTAINER`. */
  const used = new Map<string, string>()
  const useKey = ({ podUid, container }: Pick<FilesRecord, 'podUid' | 'container'>) => `${podUid}/${container}`
  const drop = (id: string): void => {
    const before = records.get(id)
    if (before && used.get(useKey(before)) === id) used.delete(useKey(before))
    records.delete(id)
  }
  const put = (record: FilesRecord): void => {
    drop(record.id)
    records.set(record.id, record)
    if (record.releasedAtMs === undefined) used.set(useKey(record), record.id)
  }
  for (const object of (await files.load((each) => FilesRecord.parse(each.files))).values())
    put(FilesRecord.parse(object.files))
  const serialize = keyedLimiter()
  const erase: FilesStore['erase'] = (directory, cause) =>
    discardTree(directory, (path) => eraseDirectory(path, cause, log))
  return {
    erase,
    list: () => [...records.values()],
    get: (id) => records.get(id),
    find: (podUid, container) => records.get(used.get(useKey({ podUid, container })) ?? ''),
    async save(record) {
      await files.save([{ apiVersion: 'v1', kind: KIND, metadata: { name: record.id, uid: record.id }, files: record }])
      put(record)
      onChange()
      return record
    },
    async remove(record, cause) {
      await erase(filesDirectory(record), cause)
      await files.remove([record.id])
      drop(record.id)
      onChange()
    },
    exclusively: ({ key, podUid }, task) => serialize(key ?? podUid, task),
  }
}
