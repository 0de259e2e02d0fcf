/** Computes the Service frontends of this machine and their endpoints. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { selectsComposePods } from '../../crds/kubernetes/compose-labels.ts'
import { forwardsAllPorts } from '../../crds/kubernetes/docker-annotations.ts'
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { contains, parseAddress } from '../../crds/subnet/ipv4-range.ts'
import { isInServiceRange, reservedFor } from '../../crds/subnet/service-range.ts'
import { opensLoadBalancerPorts } from '../../lib/domain/network/load-balancer.ts'
import { isHostAddress } from '../network/service-overlap.ts'
import {
  ANY_ADDRESS,
  ANY_PORT,
  addressBackends,
  type Backend,
  backendsOf,
  type Endpoint,
  endpointAt,
  isListening,
  isLoopback,
  isRoutable,
  type ListensAt,
  type MachineContext,
  type Port,
  portKey,
  portOf,
} from './endpoints.ts'
import { preferHinted } from './hints.ts'
import { withReservedPorts } from './reserved-ports.ts'

export interface Frontend extends Port {
  readonly address: string
  /** Forwards every port and protocol. `protocol` and `port` are then unused, and the endpoints are bare addresses. */
  readonly hasAllPorts?: true
  /** If empty, connections are refused. */
  readonly endpoints: readonly Endpoint[]
  /** The endpoints for pods and this machine, if they differ from those for external clients. */
  readonly internalEndpoints?: readonly Endpoint[]
  /** The addresses of the endpoints that are local pods. */
  readonly containers: readonly string[]
  /** The endpoint sees this machine instead of the client. */
  readonly isMasqueraded: boolean
  /** A published port of a Compose service, whose clients must not get an address of the pod network. */
  readonly isPublished?: true
  /** The session affinity timeout; undefined disables affinity. */
  readonly affinityS?: number | undefined
}

type Slice = Readonly<EndpointSlice>
type Spec = Readonly<Service['spec']>
type ServicePort = NonNullable<Spec['ports']>[number]

/** The key of the frontend's nftables elements. */
export function frontendKey({ address, protocol, port, hasAllPorts }: Frontend): string {
  return hasAllPorts ? address : `${address} . ${protocol} . ${port}`
}

/** The frontends that the Service wants. Other Services and the machine's processes may take precedence. */
export function serviceFrontends(
  service: Readonly<Service>,
  slices: readonly Slice[],
  context: MachineContext,
): Frontend[] {
  const { spec } = service
  const declared = (spec.ports ?? []).flatMap((each) => {
    const port = portOf(each.protocol, each.port)
    if (port === undefined) return []
    const backends = backendsOf(slices, each.name ?? '', port.protocol, context)
    return [
      ...clusterIpFrontend(spec, port, backends, context),
      ...externalFrontends(spec, each, port, backends, context),
    ]
  })
  return forwardsAllPorts(service) ? [...declared, ...allPortsFrontend(spec, slices, context)] : declared
}

function allPortsFrontend(spec: Spec, slices: readonly Slice[], context: MachineContext): Frontend[] {
  const frontends = clusterIpFrontend(spec, ANY_PORT, addressBackends(slices, context), context)
  return frontends.map((frontend) => ({ ...frontend, hasAllPorts: true }))
}

/** Translates the gateway address to local units. A unit that listens on that address needs no frontend. */
export function unitFrontends({ units, gateway }: MachineContext): Frontend[] {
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

/** Pods see the address of the client, unless that is on the machine's loopback interface. */
export function hostPortFrontends({ hostPorts = [], addresses, gateway }: MachineContext): Frontend[] {
  return hostPorts.flatMap(({ protocol, port, hostIP = ANY_ADDRESS, podAddress, containerPort, isPublished }) => {
    const targets = hostIP === ANY_ADDRESS || hostIP === '::' ? [...addresses, gateway, '127.0.0.1'] : [hostIP]
    const common = { protocol, port, endpoints: [endpointAt(podAddress, containerPort)], containers: [podAddress] }
    return targets
      .filter((address) => parseAddress(address) !== undefined)
      .map((address) => ({
        ...common,
        address,
        isMasqueraded: isLoopback(address),
        ...(isPublished && { isPublished }),
      }))
  })
}

/**
 * A port on which a process of the machine listens stays with that process. The exception is the declared port of a Unit, for
 * a Service that leads to this Unit and is in the Units' namespace.
 */
export function capturesPort(
  frontend: Frontend,
  service: Readonly<Service>,
  context: MachineContext,
  listensAt: ListensAt,
): boolean {
  const { address, endpoints } = frontend
  if (!context.addresses.includes(address)) return false
  if (!isListening(withReservedPorts(listensAt, service, context.reserved), frontend, address)) return false
  const unit = context.units.find((each) => portKey(each) === portKey(frontend))
  return !(service.metadata.namespace === 'default' && unit !== undefined && endpoints.includes(unit.endpoint))
}

function clusterIpFrontend(
  spec: Spec,
  port: Port,
  backends: readonly Backend[],
  { services }: MachineContext,
): Frontend[] {
  const { clusterIP: address = '' } = spec
  if (!isInServiceRange(services, address) || reservedFor(services, address) || isHostAddress(address, services))
    return []
  const endpoints = endpointsOf(backends, spec.internalTrafficPolicy)
  const containers = containersOf(backends)
  return [{ ...port, address, endpoints, containers, isMasqueraded: false, affinityS: affinityOf(spec) }]
}

function externalFrontends(
  spec: Spec,
  { protocol, nodePort }: ServicePort,
  port: Port,
  backends: readonly Backend[],
  context: MachineContext,
): Frontend[] {
  const isLocal = spec.externalTrafficPolicy === 'Local'
  const reachable = backends.filter(({ endpoint }) => !isLoopback(endpoint))
  const endpoints = endpointsOf(reachable, spec.externalTrafficPolicy)
  const internalEndpoints = endpointsOf(backends, 'Cluster')
  const frontend = {
    endpoints,
    containers: containersOf(backends),
    isMasqueraded: !isLocal,
    ...(selectsComposePods(spec.selector) && { isPublished: true as const }),
    affinityS: affinityOf(spec),
    ...(!isDeepStrictEqual(endpoints, internalEndpoints) && { internalEndpoints }),
  }
  const opened = [
    ...(opensNodePorts(spec) ? [portOf(protocol, nodePort)] : []),
    ...(opensLoadBalancerPorts(spec) ? [port] : []),
  ].filter((each) => each !== undefined)
  return [
    ...(spec.externalIPs ?? [])
      .filter((address) => mayCapture(address, context))
      .map((address) => ({ ...frontend, ...port, address })),
    ...opened.flatMap((each) => context.addresses.map((address) => ({ ...frontend, ...each, address }))),
  ]
}

const opensNodePorts = ({ type }: Spec) => type === 'NodePort' || type === 'LoadBalancer'

/**
 * An external IP must not divert traffic that is meant for a pod or a machine. The address of another machine is left to that
 * machine, which knows which of its ports are free.
 */
function mayCapture(address: string, { fleet, services }: MachineContext): boolean {
  const host = { first: parseAddress(address) ?? 0, length: 32 }
  return (
    isRoutable(address, services) &&
    !services.remoteHosts.includes(address) &&
    !fleet.addresses.has(address) &&
    !fleet.ranges.some((range) => contains(range, host))
  )
}

/** The traffic policy `Local` takes precedence over hints. */
function endpointsOf(backends: readonly Backend[], policy: string | undefined): Endpoint[] {
  const chosen = policy === 'Local' ? backends.filter(({ isLocal }) => isLocal) : preferHinted(backends)
  return chosen.map(({ endpoint }) => endpoint)
}

function containersOf(backends: readonly Backend[]): string[] {
  return backends.flatMap(({ container }) => container ?? [])
}

function affinityOf({ sessionAffinity, sessionAffinityConfig }: Spec): number | undefined {
  return sessionAffinity === 'ClientIP' ? (sessionAffinityConfig?.clientIP?.timeoutSeconds ?? 10_800) : undefined
}
