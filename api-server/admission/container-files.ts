/** Warns of the containers' files that stay on a machine if its workloads start elsewhere. */
import { type Machine, Pod } from '../../crds/index.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { findUnmountedData, successionKey } from '../../lib/workloads/container-files.ts'
import { isActive } from '../../lib/workloads/pod-state.ts'
import type { ListVisible } from './visible-objects.ts'

const MAX_NAMED = 5

export function describeContainerFiles(machine: Readonly<Machine>, listVisible: ListVisible): string[] {
  const { name } = machine.metadata
  const keys = (machine.status?.containerFiles ?? []).filter((key) => !key.includes('@'))
  const namespaces = new Set(keys.map((key) => key.split('/')[0]))
  const podsByNamespace = new Map([...namespaces].map((namespace) => [namespace, listVisible<Pod>(Pod, namespace)]))
  const pods = [...podsByNamespace.values()].flatMap((visible) => visible ?? []).filter(isActive)
  const atRisk = pods
    .filter((pod) => pod.spec.nodeName === name && findUnmountedData(pod))
    .map(({ metadata }) => `${metadata.namespace}/${metadata.name}`)
  const running = new Set(pods.map(successionKey))
  const stopped = keys.flatMap((key) => {
    const [namespace, kind, service] = key.split('/')
    return kind === 'Service' && podsByNamespace.get(namespace) && !running.has(key) ? `${namespace}/${service}` : []
  })
  const warnings: string[] = []
  if (atRisk.length > 0)
    warnings.push(
      `these pods have data in an image's VOLUME without a volume, and lose it if they leave ${name}: ` +
        `${abbreviateList(atRisk, MAX_NAMED)}; add the line that "flotilla status" names while ${name} is not cordoned`,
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
