/** Lists the workloads whose next pod should start on this machine: its `status.containerFiles`. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { dataKey, findUnmountedData, replicaKey } from '../../../lib/domain/workloads/container-files.ts'
import { uidOf } from '../../bound-objects.ts'
import type { FilesRecord } from './store.ts'

export type CountEndpoints = (namespace: string, serviceName: string) => number

const MAX_KEYS = 500

export function listKeys(
  records: readonly FilesRecord[],
  pods: readonly Readonly<Pod>[],
  countEndpoints: CountEndpoints,
): string[] {
  const podsByUid = new Map(pods.map((pod) => [uidOf(pod), pod]))
  const wanted = records.filter(({ retiredAtMs }) => retiredAtMs === undefined)
  const servicesFirst = wanted.toSorted((a, b) => Number(!a.serviceName) - Number(!b.serviceName))
  const keys = servicesFirst.flatMap((record) => findKey(record, podsByUid.get(record.podUid), countEndpoints) ?? [])
  const dataKeys = wanted.flatMap(({ key, hasUnmountedData }) => (key && hasUnmountedData ? dataKey(key) : []))
  return [...new Set([...dataKeys, ...keys])].slice(0, MAX_KEYS).sort()
}

/** A replica without data must not attract its own replacement, or no rebalance could move it. */
function findKey(record: FilesRecord, pod: Readonly<Pod> | undefined, count: CountEndpoints): string | undefined {
  const { key, namespace, serviceName, releasedAtMs } = record
  if (key === undefined || pod === undefined || releasedAtMs !== undefined || findUnmountedData(pod)) return key
  if (serviceName === undefined) return undefined
  return count(namespace, serviceName) > 1 ? replicaKey(key, pod) : key
}
