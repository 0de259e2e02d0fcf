/** Derives the backends of a Service from its EndpointSlices, as reached from this machine. Pure. */

import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import type { MachineSockets } from '../../crds/machine/listening-sockets.ts'
import { addressText, contains, type Ipv4Range, parseAddress, parseRange } from '../../crds/subnet/ipv4-range.ts'
import { reservedFor, SPECIAL_RANGES } from '../../crds/subnet/service-range.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { hasAddress, type Peer } from '../lost-machines/peers.ts'
import type { TunnelHosts } from '../network/names.ts'
import { isHostAddress, type ServiceNetwork } from '../network/service-overlap.ts'
import { type HintMatch, type Location, matchHints } from './hints.ts'

/** Only host ports may use SCTP. */
export type Protocol = 'tcp' | 'udp' | 'sctp'

export interface Port {
  readonly protocol: Protocol
  readonly port: number
}

/** An address and a port, as nft writes them: `10.244.1.2 . 80`. */
export type Endpoint = string

export interface Backend {
  readonly endpoint: Endpoint
  /** On this machine. */
  readonly isLocal: boolean
  /** Its address, if it is a pod on this machine. */
  readonly container: string | undefined
  readonly hintMatch: HintMatch
}

/** A local unit, which other machines reach at this machine's gateway address. */
export interface LocalUnit extends Port {
  /** Where the unit actually listens. */
  readonly endpoint: Endpoint
}

/** A port of the machine that leads to a local pod. */
export interface HostPort extends Port {
  /** Absent for all of the machine's addresses. */
  readonly hostIP?: string
  readonly podAddress: string
  readonly containerPort: number
  /** The pod belongs to a Compose service; see `Frontend`. */
  readonly isPublished?: true
}

/** The local address that listens on a port: 0.0.0.0 for all, undefined for none. Of several, `preferred` comes first. */
export type ListensAt = (protocol: Protocol, port: number, preferred?: string) => string | undefined

export interface ReservedPorts {
  /** The sockets of the machine's own services, including stopped ones. */
  readonly sockets: MachineSockets
  /** The Machine's creation time. */
  readonly joinedAt?: string | undefined
  /** Whether an administrator keeps the Ingress proxy off this machine. */
  readonly isProxyExcluded?: boolean
  /** The namespaces that may use reserved ports, such as `80/TCP`. */
  readonly allowed: readonly { readonly namespace: string; readonly ports: readonly string[] }[]
}

/** The machine's network facts. */
export interface MachineContext extends Location {
  /** The machine's pod range. */
  readonly range: Ipv4Range
  /** Its address in the pod network, at which its units are reached. */
  readonly gateway: string
  /** Its external addresses, the primary one first. */
  readonly addresses: readonly string[]
  /** The pod network, the addresses of the other machines, and this machine's internal addresses. */
  readonly fleet: { readonly ranges: readonly Ipv4Range[]; readonly addresses: ReadonlySet<string> }
  readonly services: ServiceNetwork
  readonly tunnelHosts?: TunnelHosts | undefined
  /** Their endpoints are skipped. No controller removes them from a Service without a selector. */
  readonly unreachable?: readonly Peer[]
  readonly units: readonly LocalUnit[]
  readonly hostPorts?: readonly HostPort[]
  readonly reserved?: ReservedPorts | undefined
}

type Slice = Readonly<EndpointSlice>
type SlicePort = NonNullable<EndpointSlice['ports']>[number]

const MAX_PORT = 65_535
export const ANY_ADDRESS = '0.0.0.0'
/** No Service or Unit can declare it. */
export const ANY_PORT: Port = { protocol: 'tcp', port: 0 }

/** Whether a Service may lead to this address, or have it as an external IP. In the Service range, only a real host's. */
export function isRoutable(address: string, services: ServiceNetwork): boolean {
  const first = parseAddress(address)
  const covers = (range: Ipv4Range | undefined) =>
    range !== undefined && contains(range, { first: first ?? 0, length: 32 })
  if (first === undefined || SPECIAL_RANGES.some(covers)) return false
  if (!covers(services.range) || isHostAddress(address, services)) return true
  return reservedFor(services, address) === undefined && services.exempt.some((cidr) => covers(parseRange(cidr)))
}

/**
 * The address of a `hostNetwork` pod on another machine would bypass WireGuard, so that of its machine's device is used.
 * Empty if the machine has none.
 */
export function routedAddress(
  { addresses: [address = ''], nodeName, targetRef }: Slice['endpoints'][number],
  tunnelHosts?: TunnelHosts,
): string {
  if (!tunnelHosts || !nodeName || nodeName === tunnelHosts.localMachine || targetRef?.kind !== 'Pod') return address
  const first = parseAddress(address)
  const isHost = first !== undefined && !tunnelHosts.ranges.some((range) => contains(range, { first, length: 32 }))
  return isHost ? (tunnelHosts.addresses.get(nodeName) ?? '') : address
}

/** Whether a process of the machine accepts the traffic to this address and port. */
export function isListening(listensAt: ListensAt, { protocol, port }: Port, address: string): boolean {
  const listener = listensAt(protocol, port, address)
  return listener === ANY_ADDRESS || listener === address
}

export function endpointAt(address: string, port: number): Endpoint {
  return `${address} . ${port}`
}

export function endpointAddress(endpoint: Endpoint): string {
  return endpoint.split(' ', 1)[0] ?? ''
}

/** Such an endpoint is reachable from this machine and the pod network, but not from outside. */
export const isLoopback = (endpoint: Endpoint): boolean => endpoint.startsWith('127.')

/** Returns undefined for SCTP, which is not supported, or an invalid port number. */
export function portOf(protocol: string | undefined, port: number | undefined): Port | undefined {
  if (port === undefined || !Number.isInteger(port) || port < 1 || port > MAX_PORT) return undefined
  if (protocol === undefined || protocol === 'TCP') return { protocol: 'tcp', port }
  return protocol === 'UDP' ? { protocol: 'udp', port } : undefined
}

/** A Service and its EndpointSlices. Either may exist without the other. */
export interface ServiceState {
  /** `namespace/name`. */
  readonly key: string
  readonly service: Readonly<Service> | undefined
  readonly slices: readonly Slice[]
}

export function serviceKeyOf({ metadata: { namespace, labels } }: Slice): string {
  return `${namespace}/${labels?.[SERVICE_NAME_LABEL]}`
}

export function statesOf(services: readonly Readonly<Service>[], slices: readonly Slice[]): ServiceState[] {
  const byKey = new Map(services.map((service) => [keyOf(service), service]))
  const slicesOf = slicesByService(slices)
  const keys = new Set([...byKey.keys(), ...slicesOf.keys()])
  return [...keys].map((key) => ({ key, service: byKey.get(key), slices: slicesOf.get(key) ?? [] }))
}

/** By `namespace/name` of the Service. */
export function slicesByService(slices: readonly Slice[]): ReadonlyMap<string, readonly Slice[]> {
  return groupBy(slices, serviceKeyOf)
}

interface Candidate<Target> {
  readonly endpoint: Slice['endpoints'][number]
  readonly target: Target
}

/**
 * Returns the targets of the ready endpoints or, if there are none, of those that are terminating but still serving.
 * A machine whose endpoints were withdrawn is outside the pod network. It uses only those, since it reaches no others.
 */
export function selectEndpoints<Target>(candidates: readonly Candidate<Target>[], machineName: string): Target[] {
  const withdrawn: Target[] = []
  const ready: Target[] = []
  const terminating: Target[] = []
  for (const { endpoint, target } of candidates) {
    const { conditions, nodeName } = endpoint
    if (conditions?.ready !== false) ready.push(target)
    else if (conditions.serving && conditions.terminating) terminating.push(target)
    else if (conditions.serving && nodeName === machineName) withdrawn.push(target)
  }
  if (withdrawn.length > 0) return withdrawn
  return ready.length > 0 ? ready : terminating
}

/** The backends to which this machine sends the traffic of a Service port. */
export function backendsOf(
  slices: readonly Slice[],
  name: string,
  protocol: Protocol,
  context: MachineContext,
): Backend[] {
  return selectBackends(slices, ({ ports }) => portNamed(ports, name, protocol), context)
}

/** The backends of a Service that forwards all ports. Their endpoints are addresses. */
export function addressBackends(slices: readonly Slice[], context: MachineContext): Backend[] {
  const backends = selectBackends(slices, () => ANY_PORT, context)
  return backends.map((backend) => ({ ...backend, endpoint: endpointAddress(backend.endpoint) }))
}

function selectBackends(
  slices: readonly Slice[],
  findPort: (slice: Slice) => Port | undefined,
  context: MachineContext,
): Backend[] {
  const candidates = slices.flatMap((slice) => {
    const port = findPort(slice)
    if (port === undefined) return []
    return slice.endpoints.flatMap((endpoint) => {
      const backend = backendAt(routedAddress(endpoint, context.tunnelHosts), port, endpoint.nodeName, context)
      if (backend === undefined) return []
      return [{ endpoint, target: { ...backend, hintMatch: matchHints(endpoint, context) } }]
    })
  })
  const backends = selectEndpoints(candidates, context.machineName)
  return [...new Map(backends.map((backend) => [backend.endpoint, backend])).values()]
}

function portNamed(ports: readonly SlicePort[] = [], name: string, protocol: Protocol): Port | undefined {
  const found = ports.find((each) => (each.name ?? '') === name && (each.protocol ?? 'TCP').toLowerCase() === protocol)
  return portOf(found?.protocol, found?.port)
}

function backendAt(
  address: string | undefined,
  port: Port,
  nodeName: string | undefined,
  context: MachineContext,
): Omit<Backend, 'hintMatch'> | undefined {
  const first = parseAddress(address ?? '')
  if (address === undefined || first === undefined || !isRoutable(address, context.services)) return undefined
  if (context.unreachable?.some((peer) => hasAddress(peer, address))) return undefined
  if (address === context.gateway) {
    const unit = context.units.find((each) => each.port === port.port && each.protocol === port.protocol)
    return unit && { endpoint: unit.endpoint, isLocal: true, container: undefined }
  }
  const container = contains(context.range, { first, length: 32 }) ? address : undefined
  const isLocal = container !== undefined || nodeName === context.machineName || context.addresses.includes(address)
  return { endpoint: endpointAt(address, port.port), isLocal, container }
}

/**
 * The ports of this machine that Services lead to. Only ports that its Units declare qualify, whatever a slice lists: the
 * rest of the machine's loopback stays private. A port without a listener is mapped to the machine's address, which refuses.
 */
export function unitsOf(
  slices: readonly Slice[],
  declared: readonly Port[],
  { range, gateway, addresses }: Pick<MachineContext, 'range' | 'gateway' | 'addresses'>,
  listensAt: ListensAt,
): LocalUnit[] {
  const listed = new Set(portsAt(slices, gateway).map(portKey))
  const exposed = declared.filter((port) => listed.has(portKey(port)))
  return exposed.map((port) => {
    const found = listensAt(port.protocol, port.port) ?? ANY_ADDRESS
    // An IPv6-only machine has the first address of its range, on its WireGuard device.
    const address = found === ANY_ADDRESS ? (addresses[0] ?? addressText(range.first)) : found
    return { ...port, endpoint: endpointAt(address, port.port) }
  })
}

export const portKey = ({ protocol, port }: Port): string => `${protocol} ${port}`

export function hasEndpointAt({ endpoints }: Slice, address: string): boolean {
  return endpoints.some(({ addresses: [first] }) => first === address)
}

/** The ports that slices list at an address. */
function portsAt(slices: readonly Slice[], at: string): Port[] {
  const named = slices.filter((slice) => hasEndpointAt(slice, at))
  return named.flatMap(({ ports = [] }) => ports.flatMap(({ protocol, port }) => portOf(protocol, port) ?? []))
}
