/** The ports that Services, pods and workloads open on the machines. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { templateOf } from '../../../crds/kubernetes/pod/template.ts'
import type { Service } from '../../../crds/kubernetes/service.ts'
import { opensLoadBalancerPorts } from '../network/load-balancer.ts'
import { formatClaim } from './claims.ts'

export interface Binding {
  /** Such as `80/TCP`. */
  readonly port: string
  /** Undefined for all addresses of a machine except loopback, which is what a Service opens. */
  readonly address: string | undefined
  readonly isHostPort?: boolean
}

export const ALL_ADDRESSES = '0.0.0.0'

/** Empty for other kinds. */
export function listBindings(object: ApiObject): Binding[] {
  if (object.kind === 'Service') return listServiceBindings(object as Service)
  const spec = recordAt(object.kind === 'Pod' ? object : templateOf(object), 'spec')
  const containers = [...recordsAt(spec, 'initContainers'), ...recordsAt(spec, 'containers')]
  const ports = containers.flatMap((container) => recordsAt(container, 'ports'))
  return ports.flatMap(({ containerPort, hostPort, hostIP, protocol = 'TCP' }) => {
    const number = spec?.hostNetwork ? containerPort : hostPort
    if (!number) return []
    const port = formatClaim({ port: Number(number), protocol: String(protocol) })
    return { port, address: String(hostIP || ALL_ADDRESSES), isHostPort: true }
  })
}

export function listServiceBindings({ spec }: Readonly<Service>): Binding[] {
  const addresses = [...(opensLoadBalancerPorts(spec) ? [undefined] : []), ...(spec.externalIPs ?? [])]
  return (spec.ports ?? []).flatMap(({ port, nodePort, protocol }) => [
    ...addresses.map((address) => ({ port: formatClaim({ port, protocol }), address })),
    ...(nodePort ? [{ port: formatClaim({ port: nodePort, protocol }), address: undefined }] : []),
  ])
}

/** The bindings of `object` that none of `previous` has. */
export function listAddedBindings(object: ApiObject, previous: readonly ApiObject[]): Binding[] {
  const existing = new Set(previous.flatMap(listBindings).map(formatBinding))
  return listBindings(object).filter((binding) => !existing.has(formatBinding(binding)))
}

/** In the format of `formatClaim`. */
export function formatBinding({ port, address }: Binding): string {
  return address === undefined ? port : `${address}:${port}`
}

export function overlaps(first: Binding, second: Binding): boolean {
  return first.port === second.port && (covers(first, second) || covers(second, first))
}

function covers({ address }: Binding, other: Binding): boolean {
  return address === undefined ? !isLoopback(other.address) : isWildcard(address) || address === other.address
}

export function isWildcard(address: string): boolean {
  return address === ALL_ADDRESSES || address === '::'
}

export function isLoopback(address: string | undefined): boolean {
  return address !== undefined && (address.startsWith('127.') || address === '::1')
}
