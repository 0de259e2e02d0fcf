/** Where the Services of a workload can be reached. Pure. */
import type { Service } from '../../../../crds/kubernetes/index.ts'
import { bracketed } from '../../../../lib/http/host.ts'
import type { Workload } from '../workloads/workloads.ts'

export function selects(service: Service, workload: Workload): boolean {
  const selector = Object.entries(service.spec.selector ?? {})
  const labels = workload.spec.template?.metadata?.labels ?? {}
  return selector.length > 0 && selector.every(([key, value]) => labels[key] === value)
}

/** One for each port: its address outside the fleet if it has one, and otherwise the name that other pods use. */
export function listAddresses({ metadata: { name }, spec, status }: Service): string[] {
  const [balancer] = status?.loadBalancer?.ingress ?? []
  const externalHost = spec.externalIPs?.[0] ?? balancer?.hostname ?? balancer?.ip
  if (!spec.ports?.length) return [spec.externalName ?? name]
  return spec.ports.map(({ port, nodePort, protocol }) => {
    const suffix = protocol === 'UDP' ? '/udp' : ''
    if (externalHost) return `${bracketed(externalHost)}:${port}${suffix}`
    return nodePort ? `node port ${nodePort}${suffix}` : `${name}:${port}${suffix}`
  })
}
