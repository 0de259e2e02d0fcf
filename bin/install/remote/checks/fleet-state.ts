/** What the checks need to know about the fleet that the hosts join, or are about to form. */
import type { EndpointSlice } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { type Ipv4Range, parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import { hasTunnel, tunnelPort } from '../../../../lib/domain/network/backend.ts'
import type { Network } from '../../../../lib/domain/network/subnet-network.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import type { NewFleet } from '../context.ts'
import type { RunFlotilla } from '../fleet.ts'
import { listApiSlices, listEtcdMembers, listMachines, readPodNetwork, readServiceCidr } from '../objects.ts'

export type Backend = Network['backend']['type']

export interface Endpoint {
  readonly host: string
  readonly port: number
}

export interface FleetState {
  readonly isNew: boolean
  readonly machines: readonly Machine[]
  readonly apiServers: readonly Endpoint[]
  /** Empty if the fleet has no managed etcd, or the user may not list its members. */
  readonly etcdMembers: readonly MemberReport[]
  readonly backend: Backend
  /** Undefined if the backend has no tunnel. */
  readonly tunnelPort: number | undefined
  /** Undefined if the fleet has yet to choose a free range. */
  readonly podRange: Ipv4Range | undefined
  readonly serviceRange: Ipv4Range | undefined
  /** The resources that could not be read. The defaults are assumed for them. */
  readonly unreadable: readonly string[]
}

export function describeNewFleet({ backend, port, podCidr = '', serviceCidr = '' }: NewFleet): FleetState {
  return {
    isNew: true,
    machines: [],
    apiServers: [],
    etcdMembers: [],
    backend,
    tunnelPort: chooseTunnelPort(backend, port),
    podRange: parseRange(podCidr),
    serviceRange: parseRange(serviceCidr),
    unreadable: [],
  }
}

/** `defaults` apply while the fleet has no pod network, as after an interrupted run. */
export async function readFleetState(flotilla: RunFlotilla, defaults: NewFleet): Promise<FleetState> {
  const unreadable: string[] = []
  const optional = <T>(resource: string, reading: Promise<T>): Promise<T | undefined> =>
    reading.catch(() => {
      unreadable.push(resource)
      return undefined
    })
  const [machines, slices, subnets, serviceCidr, etcdMembers] = await Promise.all([
    listMachines(flotilla),
    optional('endpointslices', listApiSlices(flotilla)),
    optional('subnets', readPodNetwork(flotilla)),
    optional('services', readServiceCidr(flotilla)),
    listEtcdMembers(flotilla).catch(() => []), // an error only for a host that becomes a server
  ])
  const network = subnets?.network
  return {
    ...describeNewFleet(defaults),
    ...(network && {
      backend: network.backend.type,
      tunnelPort: chooseTunnelPort(network.backend.type, network.backend.port),
      podRange: network.range,
    }),
    isNew: false,
    machines,
    apiServers: slices?.flatMap(listEndpoints) ?? [],
    etcdMembers,
    serviceRange: parseRange(serviceCidr ?? ''),
    unreadable,
  }
}

function listEndpoints({ endpoints, ports }: EndpointSlice): Endpoint[] {
  const hosts = (endpoints ?? []).flatMap(({ addresses }) => addresses)
  return (ports ?? []).flatMap(({ port }) => (port ? hosts.map((host) => ({ host, port })) : []))
}

function chooseTunnelPort(type: Backend, port: number | undefined): number | undefined {
  return hasTunnel({ type }) ? tunnelPort({ type, port }) : undefined
}

/** The advertised address comes first. */
export function listMachineAddresses({ status }: Machine): string[] {
  const addresses = (status?.addresses ?? []).filter(({ type }) => type !== 'Hostname').map(({ address }) => address)
  return status?.agent ? [status.agent.address, ...addresses] : addresses
}
