/** Finds and describes the data that a pod has written to `VOLUME` paths outside its volumes. */
import { posix } from 'node:path'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import { toObjectName } from '../../../lib/domain/compose/names.ts'
import { findComposeService, successionKey } from '../../../lib/domain/workloads/container-files.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { uidOf } from '../../bound-objects.ts'
import { isSidecar } from '../plan.ts'
import { type FilesRecord, type FilesStore, listVolumes, type StoredVolume } from './store.ts'
import { hasWrittenFiles } from './trees.ts'

/** The Filesystem Hierarchy Standard declares their contents disposable. */
const TEMPORARY = ['/tmp', '/var/tmp', '/run', '/var/run', '/var/cache']
const MAX_PATHS = 5

export function isTemporaryPath(path: string): boolean {
  return TEMPORARY.some((directory) => isWithin(path, directory))
}

/** The volumes that the last container has used, and that have data. */
export async function listUnmountedData(record: FilesRecord): Promise<StoredVolume[]> {
  const used = listVolumes(record).filter(
    ({ path, unusedSinceMs }) => unusedSinceMs === undefined && !isTemporaryPath(path),
  )
  const written: StoredVolume[] = []
  for (const volume of used) if (await hasWrittenFiles(volume.source, volume)) written.push(volume)
  return written
}

/** Brings `hasUnmountedData` up to date. Returns `record` itself if that changes nothing. */
export async function noteUnmountedData(record: FilesRecord): Promise<FilesRecord> {
  if (record.serviceName === undefined) return record
  const hasUnmountedData = (await listUnmountedData(record)).length > 0
  return hasUnmountedData === (record.hasUnmountedData ?? false) ? record : { ...record, hasUnmountedData }
}

/** The message of the pod's condition, or '' if there is no such data. The files of tasks are not expected to last. */
export async function findUnmountedDataMessage(pod: Readonly<Pod>, store: FilesStore): Promise<string> {
  if (successionKey(pod) === undefined) return ''
  const { initContainers = [], containers } = pod.spec
  const messages: string[] = []
  for (const { name } of [...containers, ...initContainers.filter(isSidecar)]) {
    const record = store.find(uidOf(pod), name)
    if (record === undefined) continue
    const paths = (await listUnmountedData(record)).map(({ path }) => path)
    if (paths.length > 0) messages.push(describeUnmounted(pod, name, paths.sort(), 'has data in'))
  }
  return messages.join('. ')
}

export function describeUnmounted(
  pod: Readonly<Pod>,
  container: string,
  paths: readonly string[],
  verb: 'has data in' | 'mounts no volume at',
): string {
  const service = findComposeService(pod)
  const lines = paths.map((path) => {
    const name = toObjectName(`${container}-${posix.basename(path)}`)
    return service === undefined ? `"{name: ${name}, mountPath: ${path}}"` : `"- ${name}:${path}"`
  })
  const [listed, added] = [abbreviateList(paths, MAX_PATHS), abbreviateList(lines, MAX_PATHS)]
  if (service !== undefined)
    return (
      `service ${service} ${verb} its image's VOLUME ${listed}, which is neither backed up nor moved to another ` +
      `machine; add ${added} to its volumes, and the name to the top-level volumes (or a tmpfs, if the files are disposable)`
    )
  return (
    `container "${container}" ${verb} its image's VOLUME ${listed}, which is not backed up and lasts only as long ` +
    `as the pod; add ${added} to its volumeMounts, with a claim, or an emptyDir if the files are disposable`
  )
}
