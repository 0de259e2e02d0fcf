/** Reads from the server's cache what uses or reserves the ports that an object requests. */
import { Machine, Subnet, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { EndpointSlice, Pod, Service } from '../../../crds/kubernetes/index.ts'
import { isAgentSocket } from '../../../crds/machine/listening-sockets.ts'
import { isServerSlice } from '../../../crds/subnet/server-slices.ts'
import { INGRESS_PORTS, INGRESS_READY } from '../../../lib/domain/ingress/class.ts'
import {
  ALL_ADDRESSES,
  type Binding,
  isLoopback,
  isWildcard,
  listBindings,
} from '../../../lib/domain/ports/bindings.ts'
import { formatClaim } from '../../../lib/domain/ports/claims.ts'
import {
  HOST_SERVICE,
  listAddresses,
  listReservations,
  type Reservation,
} from '../../../lib/domain/ports/reservations.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { claimIndexOf } from '../../registry/allocation.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'

export interface Holder extends Binding {
  /** For a user who may see the holder. */
  readonly name: string
  /** Set for a Service or a pod. */
  readonly object?: ApiObject
  /** Undefined if the port is taken on every machine. */
  readonly machine?: string | undefined
}

export interface PortUsage {
  readonly machines: readonly Machine[]
  readonly holders: readonly Holder[]
  readonly reservations: readonly Reservation[]
}

interface HolderSource {
  readonly kind: Kind
  /** Only objects whose JSON contains one of these are parsed. */
  readonly markers: readonly string[]
  readonly list: (object: ApiObject) => Holder[]
}

const SOURCES = {
  services: { kind: Service, markers: ['"LoadBalancer"', '"nodePort"', '"externalIPs"'], list: listObjectPorts },
  pods: { kind: Pod, markers: ['"hostPort"'], list: listPodPorts },
  unitSockets: { kind: Unit, markers: ['"listens"'], list: listUnitSockets },
  unitPorts: { kind: Unit, markers: ['"ports"'], list: listUnitPorts },
} satisfies Record<string, HolderSource>

export function readPortUsage(registry: Registry, requester: ApiObject, wanted: readonly Binding[]): PortUsage {
  const lookup = createRelatedLookup(registry, 'default')
  const machines = lookup.list(Machine) as Machine[]
  const subnets = lookup.list(Subnet) as Subnet[]
  const slices = [...registry.feed.cache(EndpointSlice).entries.from('', 'default/')]
  const serverSlices = slices
    .filter(({ name, labels = {} }) => isServerSlice({ namespace: 'default', name, labels }))
    .map((entry) => objectOf(entry) as EndpointSlice)
  const find = (source: HolderSource): Holder[] => findHolders(registry, source, wanted)

  // A Service in `default` may publish the declared port of a Unit under the same number.
  const mayExposeUnits = requester.kind === Service.kind && requester.metadata.namespace === 'default'
  const declared = find(SOURCES.unitPorts)
  const exposable = new Set(mayExposeUnits ? declared.map(({ port }) => port) : [])
  const unitSockets = find(SOURCES.unitSockets).filter(({ port }) => !exposable.has(port))
  const ofUnits = [...unitSockets, ...(mayExposeUnits ? [] : declared)]
  return {
    machines,
    holders: [
      ...listProxyPorts(machines),
      ...find(SOURCES.services),
      ...find(SOURCES.pods),
      ...unitSockets,
      ...machines.flatMap(listProgramPorts),
    ],
    reservations: [
      ...listReservations({ machines, subnets, serverSlices }, new Date()),
      ...ofUnits.map(({ port, address }) => ({ port, address, purpose: HOST_SERVICE })),
    ],
  }
}

function findHolders(registry: Registry, source: HolderSource, wanted: readonly Binding[]): Holder[] {
  const cache = registry.feed.cache(source.kind)
  const read = (entry: Entry | undefined): Holder[] =>
    entry && source.markers.some((marker) => entry.bytes.includes(marker)) ? source.list(objectOf(entry)) : []
  const index = claimIndexOf(cache, source, (entry) => [...new Set(read(entry).map(({ port }) => port))])
  const ports = new Set(wanted.map(({ port }) => port))
  const keys = new Set([...ports].flatMap((port) => [...(index.get(port) ?? [])]))
  return [...keys].flatMap((key) => read(cache.entries.get(key)))
}

function listObjectPorts(object: ApiObject): Holder[] {
  const name = `${object.kind.toLowerCase()}/${object.metadata.namespace}/${object.metadata.name}`
  return listBindings(object).map((binding) => ({ ...binding, name, object }))
}

function listPodPorts(object: ApiObject): Holder[] {
  const pod = object as Pod
  const { nodeName: machine } = pod.spec
  if (!machine || isTerminal(pod)) return []
  return listObjectPorts(pod).map((holder) => ({ ...holder, machine }))
}

function listUnitSockets(object: ApiObject): Holder[] {
  const { metadata, status } = object as Unit
  return (status?.listens ?? []).map((socket) => ({
    port: formatClaim(socket),
    address: socket.address,
    name: `unit/${metadata.name}`,
    machine: status?.machineName,
  }))
}

function listUnitPorts(object: ApiObject): Holder[] {
  const { metadata, spec } = object as Unit
  const name = `unit/${metadata.name}`
  return (spec.ports ?? []).map((port) => ({ port: formatClaim(port), address: ALL_ADDRESSES, name }))
}

function listProxyPorts(machines: readonly Machine[]): Holder[] {
  const servesIngress = machines.some(({ status }) => status?.conditions?.some(({ type }) => type === INGRESS_READY))
  if (!servesIngress) return []
  return INGRESS_PORTS.map((port) => ({
    port: formatClaim({ port }),
    address: ALL_ADDRESSES,
    name: 'the Ingress proxy',
  }))
}

function listProgramPorts(machine: Machine): Holder[] {
  const { metadata, status } = machine
  const ownAddresses = listAddresses(machine)
  // DNS listens at an address of the Service range, where no port is published.
  const sockets = (status?.listens ?? [])
    .filter(({ address }) => isWildcard(address) || isLoopback(address) || ownAddresses.includes(address))
    .filter((socket) => !isAgentSocket(socket) || socket.port === status?.agent?.port)
  return sockets.map((socket) => ({
    port: formatClaim(socket),
    address: socket.address,
    name: socket.unit ?? 'a program',
    machine: metadata.name,
  }))
}
