/** Finds the published ports of a project that something else in the fleet already uses. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import { opensLoadBalancerPorts } from '../../../../crds/kubernetes/load-balancer.ts'
import { formatClaim } from '../../../../crds/kubernetes/port-claims.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { PODS, type ResourceType, SERVICES, UNITS } from '../../../../lib/client/resources.ts'
import { INGRESS_PORTS, INGRESS_READY } from '../../../../lib/ingress/class.ts'
import { isTerminal } from '../../../../lib/workloads/pod-state.ts'
import { listObjects } from '../../client/objects.ts'
import { ignoreUnavailable } from '../../workloads/instances.ts'
import type { Client } from '../../workloads/members.ts'
import { PROJECT_LABEL } from '../mapping/names.ts'
import type { ProjectPlan } from './plan.ts'
import { isServiceWorkload, podTemplate } from './state.ts'

export interface Binding {
  /** Such as `80/TCP`. */
  readonly port: string
  /** Undefined for all addresses of a machine except loopback, which is what a Service opens. */
  readonly address: string | undefined
  /** The scheduler keeps two pods with the same host port apart. */
  readonly isHostPort?: boolean
}

export interface WantedPort extends Binding {
  readonly service: string
}

export interface TakenPort extends Binding {
  /** For a message. */
  readonly holder: string
  /** Undefined if the port is taken on every machine. */
  readonly machine?: string | undefined
}

const WILDCARDS = new Set(['0.0.0.0', '::'])

/** Checks only the ports that the project does not have yet, so an unchanged project lists nothing. */
export async function checkPorts(client: Client, plan: ProjectPlan, machines: readonly Machine[]): Promise<string[]> {
  const held = plan.state.own.flatMap(({ object }) => listBindings(object))
  const isHeld = (binding: Binding): boolean =>
    held.some(({ port, address }) => port === binding.port && address === binding.address)
  const wanted = plan.services.flatMap(({ name, resources, workload }) =>
    [...resources, workload].flatMap(({ object }) => listBindings(object)).map((each) => ({ ...each, service: name })),
  )
  const added = wanted.filter((binding) => !isHeld(binding))
  const moved = wanted.filter(isHeld)
  const hasIngress = plan.manifests.some(({ object }) => object.kind === 'Ingress')
  const ownTaken = [...listRemainingPorts(plan), ...(hasIngress ? listIngressPorts() : [])]
  const taken = added.length === 0 ? [] : await readTakenPorts(client, plan, machines)
  const machineNames = machines.map(({ metadata }) => metadata.name)
  return [
    ...findPortConflicts(added, [...ownTaken, ...taken], machineNames),
    ...findPortConflicts(moved, ownTaken, machineNames),
  ]
}

/** Pure. */
export function findPortConflicts(
  wanted: readonly WantedPort[],
  taken: readonly TakenPort[],
  machines: readonly string[],
): string[] {
  return wanted.flatMap((binding) => {
    const overlapping = taken.filter((other) => overlaps(binding, other))
    const isAvoidable = (other: TakenPort): boolean =>
      Boolean(binding.isHostPort && other.isHostPort) &&
      machines.some((name) => overlapping.every(({ machine }) => machine !== name))
    const conflict = overlapping.find((other) => !isAvoidable(other))
    if (conflict === undefined) return []
    const port = binding.address === undefined ? binding.port : `${binding.address}:${binding.port}`
    const where = conflict.machine === undefined ? '' : ` on ${conflict.machine}`
    const remedy = 'publish another port, or serve HTTP by host name with "x-flotilla: {host: NAME}"'
    return `service ${binding.service}: the port ${port} is in use by ${conflict.holder}${where}; ${remedy}`
  })
}

function overlaps(first: Binding, second: Binding): boolean {
  const covers = ({ address }: Binding, other: Binding): boolean =>
    address === undefined ? !isLoopback(other.address) : WILDCARDS.has(address) || address === other.address
  return first.port === second.port && (covers(first, second) || covers(second, first))
}

function isLoopback(address: string | undefined): boolean {
  return address !== undefined && (address.startsWith('127.') || address === '::1')
}

/** The ports that a Service, workload or pod opens on the machines. Allocated node ports are not included. */
function listBindings(object: ApiObject): Binding[] {
  if (object.kind === SERVICES.kind) {
    const { spec } = object as Service
    const addresses = [...(opensLoadBalancerPorts(spec) ? [undefined] : []), ...(spec.externalIPs ?? [])]
    return (spec.ports ?? []).flatMap((port) => addresses.map((address) => ({ port: formatClaim(port), address })))
  }
  const podSpec = recordAt(isServiceWorkload({ object }) ? podTemplate(object) : object, 'spec')
  const ports = recordsAt(podSpec, 'containers').flatMap((container) => recordsAt(container, 'ports'))
  return ports
    .filter(({ hostPort }) => hostPort)
    .map(({ hostPort, protocol = 'TCP', hostIP }) => ({
      port: formatClaim({ port: Number(hostPort), protocol: String(protocol) }),
      address: String(hostIP || '0.0.0.0'),
      isHostPort: true,
    }))
}

/** The ports of the services that keep running outside this apply: orphans, and those of inactive profiles. */
function listRemainingPorts({ state, services, obsolete }: ProjectPlan): TakenPort[] {
  const names = new Set(
    services.flatMap(({ resources, workload }) => [...resources, workload]).map(({ object }) => object.metadata.name),
  )
  const remaining = state.own.filter((each) => !names.has(each.name) && !obsolete.includes(each))
  return remaining.flatMap(({ type, name, object }) => {
    const holder = `${type.singular}/${name} of this project (if it has left the file, use --remove-orphans)`
    return listBindings(object).map(({ port, address }) => ({ port, address, holder }))
  })
}

function listIngressPorts(): TakenPort[] {
  return INGRESS_PORTS.map((port) => ({ port: formatClaim({ port }), address: '0.0.0.0', holder: 'the Ingress proxy' }))
}

/** Skips the kinds that the caller may not list in all namespaces. */
async function readTakenPorts(
  { api, signal }: Client,
  { state }: ProjectPlan,
  machines: readonly Machine[],
): Promise<TakenPort[]> {
  const isForeign = ({ metadata }: ApiObject): boolean =>
    metadata.namespace !== state.namespace || metadata.labels?.[PROJECT_LABEL] !== state.label
  const list = (type: ResourceType) =>
    listObjects(api, type, { signal }).then(({ items }) => items.filter(isForeign), ignoreUnavailable)
  const [services, pods, units] = await Promise.all([list(SERVICES), list(PODS), list(UNITS)])
  const servesIngress = machines.some(({ status }) => status?.conditions?.some(({ type }) => type === INGRESS_READY))
  return [
    ...(servesIngress ? listIngressPorts() : []),
    ...(services as Service[]).flatMap(listServicePorts),
    ...(pods as Pod[]).flatMap(listPodPorts),
    ...(units as Unit[]).flatMap(listUnitPorts),
    ...machines.flatMap(listProgramPorts),
  ]
}

function listServicePorts(service: Service): TakenPort[] {
  const holder = `service/${service.metadata.namespace}/${service.metadata.name}`
  const nodePorts = (service.spec.ports ?? []).flatMap(({ nodePort, protocol }) =>
    nodePort ? { port: formatClaim({ port: nodePort, protocol }), address: undefined } : [],
  )
  return [...listBindings(service), ...nodePorts].map((binding) => ({ ...binding, holder }))
}

function listPodPorts(pod: Pod): TakenPort[] {
  const { nodeName: machine } = pod.spec
  if (!machine || isTerminal(pod)) return []
  const holder = `pod/${pod.metadata.namespace}/${pod.metadata.name}`
  return listBindings(pod).map((binding) => ({ ...binding, holder, machine }))
}

function listUnitPorts({ metadata, status }: Unit): TakenPort[] {
  return (status?.listens ?? []).map((socket) => ({
    port: formatClaim(socket),
    address: socket.address,
    holder: `unit/${metadata.name}`,
    machine: status?.machineName,
  }))
}

function listProgramPorts({ metadata, status }: Machine): TakenPort[] {
  const ownAddresses = (status?.addresses ?? []).map(({ address }) => address)
  // The agent listens on 443 and 53 at addresses of the Service range, where no port is published.
  const isOnMachine = ({ address }: { readonly address: string }): boolean =>
    WILDCARDS.has(address) || isLoopback(address) || ownAddresses.includes(address)
  return (status?.listens ?? []).filter(isOnMachine).map((socket) => ({
    port: formatClaim(socket),
    address: socket.address,
    holder: socket.unit ?? 'a program',
    machine: metadata.name,
  }))
}
