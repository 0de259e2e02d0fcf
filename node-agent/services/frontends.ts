/** Computes the Service frontends of this machine and their endpoints. Pure. */
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { contains, parseAddress } from '../../crds/subnet/ipv4-range.ts'
import { isServerSlice } from '../../crds/subnet/server-slices.ts'
import { RESERVED, SERVICE_RANGE } from '../../crds/subnet/service-range.ts'
import {
  ANY_ADDRESS,
  type Backend,
  backendsOf,
  type Endpoint,
  endpointAt,
  isLoopback,
  isRoutable,
  type ListensAt,
  type MachineContext,
  type Port,
  portKey,
  portOf,
  slicesByService,
} from './endpoints.ts'

export interface Frontend extends Port {
  readonly address: string
  /** If empty, connections are refused. */
  readonly endpoints: readonly Endpoint[]
  /** The endpoints for pods and this machine, if they differ from those for external clients. */
  readonly inside?: readonly Endpoint[]
  /** The addresses of the endpoints that are local pods. */
  readonly containers: readonly string[]
  /** The endpoint sees this machine instead of the client. */
  readonly isMasqueraded: boolean
  /** The session affinity timeout; undefined disables affinity. */
  readonly affinityS?: number | undefined
}

type Slice = Readonly<EndpointSlice>
type Spec = Readonly<Service['spec']>
type ServicePort = NonNullable<Spec['ports']>[number]

/** If Services conflict on an address, protocol and port, the oldest wins. */
export function buildFrontends(
  services: readonly Readonly<Service>[],
  slices: readonly Slice[],
  place: MachineContext,
  listensAt: ListensAt,
): readonly Frontend[] {
  const slicesOf = slicesByService(slices)
  const ofServers = slices.filter(({ metadata }) => isServerSlice(metadata))
  const servers = backendsOf(ofServers, 'https', 'tcp', place).map(({ endpoint }) => endpoint)
  const fronts = new Map<string, Frontend>()
  const add = (front: Frontend): void => {
    const endpoint = endpointAt(front.address, front.port)
    const key = `${front.protocol} ${endpoint}`
    // A Service must never intercept a machine's traffic to its API servers.
    if (!fronts.has(key) && !servers.includes(endpoint)) fronts.set(key, front)
  }
  for (const front of cachedUnitFrontends(place)) add(front)
  for (const service of services.toSorted(byAge)) {
    const own = slicesOf.get(`${service.metadata.namespace}/${service.metadata.name}`) ?? []
    for (const front of serviceFrontends(service, own, place))
      if (!capturesPort(front, service.metadata.namespace, place, listensAt)) add(front)
  }
  return [...fronts.values()]
}

function byAge({ metadata: one }: Readonly<Service>, { metadata: other }: Readonly<Service>): number {
  const fields = ['creationTimestamp', 'name', 'namespace'] as const
  const field = fields.find((each) => one[each] !== other[each])
  return field === undefined || String(one[field]) < String(other[field]) ? -1 : 1
}

interface CachedFrontends {
  readonly slices: readonly Slice[]
  readonly place: MachineContext
  readonly fronts: readonly Frontend[]
}

/** Memoization only: most rounds change one Service out of many. */
const frontendCache = new WeakMap<Readonly<Service>, CachedFrontends>()

function serviceFrontends(
  service: Readonly<Service>,
  slices: readonly Slice[],
  place: MachineContext,
): readonly Frontend[] {
  const last = frontendCache.get(service)
  const isSame = last?.slices.length === slices.length && slices.every((slice, at) => slice === last.slices[at])
  if (isSame && last.place === place) return last.fronts
  const { spec } = service
  const fronts = (spec.ports ?? []).flatMap((each) => {
    const port = portOf(each.protocol, each.port)
    if (port === undefined) return []
    const backends = backendsOf(slices, each.name ?? '', port.protocol, place)
    return [...clusterIpFrontend(spec, port, backends), ...externalFrontends(spec, each, port, backends, place)]
  })
  frontendCache.set(service, { slices, place, fronts })
  return fronts
}

/** Memoized, so that the frontends keep their identity. */
const own = new WeakMap<MachineContext, readonly Frontend[]>()

function cachedUnitFrontends(place: MachineContext): readonly Frontend[] {
  const fronts = own.get(place) ?? unitFrontends(place)
  own.set(place, fronts)
  return fronts
}

/** Translates the gateway address to local units. A unit that listens on that address needs no frontend. */
function unitFrontends({ units, gateway }: MachineContext): Frontend[] {
  return units
    .filter(({ port, endpoint }) => endpoint !== endpointAt(gateway, port))
    .map(({ endpoint, ...port }) => ({
      ...port,
      address: gateway,
      endpoints: [endpoint],
      isMasqueraded: false,
      containers: [],
    }))
}

/**
 * A port on which a process of the machine listens stays with that process. The exception is the declared port of a Unit, for
 * a Service that leads to this Unit and is in the Units' namespace.
 */
function capturesPort(
  front: Frontend,
  namespace: string | undefined,
  place: MachineContext,
  listensAt: ListensAt,
): boolean {
  const { address, protocol, port, endpoints } = front
  if (!place.addresses.includes(address)) return false
  const found = listensAt(protocol, port)
  if (found !== ANY_ADDRESS && found !== address) return false
  const unit = place.units.find((each) => portKey(each) === portKey(front))
  return !(namespace === 'default' && unit !== undefined && endpoints.includes(unit.endpoint))
}

function clusterIpFrontend(spec: Spec, port: Port, backends: readonly Backend[]): Frontend[] {
  const { clusterIP: address = '' } = spec
  const first = parseAddress(address)
  if (first === undefined || !contains(SERVICE_RANGE, { first, length: 32 }) || RESERVED.has(address)) return []
  const endpoints = endpointsOf(backends, spec.internalTrafficPolicy)
  const containers = containersOf(backends)
  return [{ ...port, address, endpoints, containers, isMasqueraded: false, affinityS: affinityOf(spec) }]
}

function externalFrontends(
  spec: Spec,
  { protocol, nodePort }: ServicePort,
  port: Port,
  backends: readonly Backend[],
  place: MachineContext,
): Frontend[] {
  const isLocal = spec.externalTrafficPolicy === 'Local'
  const endpoints = endpointsOf(backends, spec.externalTrafficPolicy).filter((endpoint) => !isLoopback(endpoint))
  const front = {
    endpoints,
    containers: containersOf(backends),
    isMasqueraded: !isLocal,
    affinityS: affinityOf(spec),
    ...(endpoints.length < backends.length && { inside: endpointsOf(backends, undefined) }),
  }
  const opened = [
    ...(opensNodePorts(spec) ? [portOf(protocol, nodePort)] : []),
    ...(isBalanced(spec) ? [port] : []),
  ].filter((each) => each !== undefined)
  return [
    ...(spec.externalIPs ?? [])
      .filter((address) => mayCapture(address, place))
      .map((address) => ({ ...front, ...port, address })),
    ...opened.flatMap((each) => place.addresses.map((address) => ({ ...front, ...each, address }))),
  ]
}

const opensNodePorts = ({ type }: Spec) => type === 'NodePort' || type === 'LoadBalancer'

/** Excludes Services for another load balancer class, and those with source ranges, which are not enforced here. */
function isBalanced({ type, loadBalancerClass, loadBalancerSourceRanges = [] }: Spec): boolean {
  return type === 'LoadBalancer' && loadBalancerClass === undefined && loadBalancerSourceRanges.length === 0
}

/**
 * An external IP must not divert traffic that is meant for a pod or a machine. The address of another machine is left to that
 * machine, which knows which of its ports are free.
 */
function mayCapture(address: string, { fleet }: MachineContext): boolean {
  const host = { first: parseAddress(address) ?? 0, length: 32 }
  return isRoutable(address) && !fleet.addresses.has(address) && !fleet.ranges.some((range) => contains(range, host))
}

function endpointsOf(backends: readonly Backend[], policy: string | undefined): Endpoint[] {
  return backends.filter(({ isLocal }) => isLocal || policy !== 'Local').map(({ endpoint }) => endpoint)
}

function containersOf(backends: readonly Backend[]): string[] {
  return backends.flatMap(({ container }) => container ?? [])
}

function affinityOf({ sessionAffinity, sessionAffinityConfig }: Spec): number | undefined {
  return sessionAffinity === 'ClientIP' ? (sessionAffinityConfig?.clientIP?.timeoutSeconds ?? 10_800) : undefined
}
