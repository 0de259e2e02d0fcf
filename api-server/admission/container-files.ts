/** Warns of the containers' files that stay on a machine if its workloads start elsewhere. */
import { DaemonSet, Deployment, Job, type Machine, Pod, StatefulSet } from '../../crds/index.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { SERVICE_LABEL } from '../../crds/kubernetes/compose-labels.ts'
import {
  findUnmountedData,
  listServicesWithData,
  parseServiceKey,
  successionKey,
} from '../../lib/domain/workloads/container-files.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { ListVisible } from './visible-objects.ts'

const MAX_NAMED = 5
const WORKLOAD_KINDS = [Deployment, StatefulSet, DaemonSet, Job]

export function describeContainerFiles(machine: Readonly<Machine>, listVisible: ListVisible): string[] {
  const { name } = machine.metadata
  const keys = (machine.status?.containerFiles ?? []).filter((key) => !/[@#]/.test(key))
  const namespaces = new Set(keys.map((key) => key.split('/')[0]))
  const podsByNamespace = new Map([...namespaces].map((namespace) => [namespace, listVisible<Pod>(Pod, namespace)]))
  const pods = [...podsByNamespace.values()].flatMap((visible) => visible ?? []).filter(isActive)
  const atRisk = pods
    .filter((pod) => pod.spec.nodeName === name && findUnmountedData(pod))
    .map(({ metadata }) => `${metadata.namespace}/${metadata.name}`)
  const running = new Set(pods.filter(({ spec }) => spec.nodeName).map(successionKey))
  const nameIfStopped = (key: string): string | string[] => {
    const { namespace = '', service } = parseServiceKey(key) ?? {}
    if (!service || !podsByNamespace.get(namespace) || running.has(key)) return []
    return mayExist(namespace, service, listVisible) ? `${namespace}/${service}` : []
  }
  const withData = listServicesWithData(machine)
  const tied = withData.flatMap(nameIfStopped)
  const stopped = keys.filter((key) => !withData.includes(key)).flatMap(nameIfStopped)
  const warnings: string[] = []
  if (atRisk.length > 0)
    warnings.push(
      `these pods have data in an image's VOLUME without a volume, and lose it if they leave ${name}: ` +
        `${abbreviateList(atRisk, MAX_NAMED)}; add the line that "flotilla status" names while ${name} is not cordoned`,
    )
  if (tied.length > 0)
    warnings.push(
      `these stopped Compose services have data in an image's VOLUME on ${name}, and start on no other machine ` +
        `unless it is removed: ${abbreviateList(tied, MAX_NAMED)}`,
    )
  if (stopped.length > 0)
    warnings.push(
      `these stopped Compose services lose their files outside volumes if they start on another machine than ${name}: ` +
        abbreviateList(stopped, MAX_NAMED),
    )
  const leftBehind = (machine.status?.leftBehindData ?? []).map(({ workload }) => workload)
  const visible = [...new Set(leftBehind)].filter((workload) => listVisible(Pod, workload.split('/')[0]))
  if (visible.length > 0)
    warnings.push(
      `${name} has the only copy of data that ${abbreviateList(visible, MAX_NAMED)} left behind; see "flotilla status"`,
    )
  return warnings
}

/** A machine lists the files of a deleted service for a while. */
function mayExist(namespace: string, service: string, listVisible: ListVisible): boolean {
  const isOfService = ({ metadata }: ApiObject): boolean => metadata.labels?.[SERVICE_LABEL] === service
  return WORKLOAD_KINDS.some((kind) => listVisible<ApiObject>(kind, namespace)?.some(isOfService) ?? true)
}
