/** What the checks need to know about the fleet that the hosts join, or are about to form. */
import type { Machine } from '../../../../crds/machine/machine.ts'
import { hasTunnel, tunnelPort } from '../../../../crds/subnet/backend.ts'
import { type Ipv4Range, parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import { publishedServiceRange } from '../../../../crds/subnet/service-range.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { type Network, readSubnets } from '../../../../crds/subnet/subnet-network.ts'
import type { MemberReport } from '../../../../lib/server-api/control-plane.ts'
import type { NewFleet } from '../context.ts'
import type { RunFlotilla } from '../fleet.ts'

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

interface Slice {
  readonly endpoints?: readonly { readonly addresses: readonly string[] }[]
  readonly ports?: readonly { readonly port: number }[]
}

type ApiService = Parameters<typeof publishedServiceRange>[0]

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
  const read = async <T>(...args: string[]): Promise<T> => JSON.parse(await flotilla(...args, '-o', 'json'))
  const readOptional = <T>(resource: string, ...args: string[]): Promise<T | undefined> =>
    read<T>('get', resource, ...args).catch(() => {
      unreadable.push(resource)
      return undefined
    })
  const [machines, slices, subnets, service, etcdMembers] = await Promise.all([
    read<{ items: Machine[] }>('get', 'machines.flotilla.dev'),
    readOptional<{ items: Slice[] }>('endpointslices', '-n', 'default', '-l', 'kubernetes.io/service-name=kubernetes'),
    readOptional<{ items: Subnet[] }>('subnets.flotilla.dev'),
    readOptional<ApiService>('services', 'kubernetes', '-n', 'default'),
    read<MemberReport[]>('cluster', 'members').catch(() => []), // an error only for a host that becomes a server
  ])
  const { network } = readSubnets(subnets?.items ?? [])
  return {
    ...describeNewFleet(defaults),
    ...(network && {
      backend: network.backend.type,
      tunnelPort: chooseTunnelPort(network.backend.type, network.backend.port),
      podRange: network.range,
    }),
    isNew: false,
    machines: machines.items,
    apiServers: slices?.items.flatMap(listEndpoints) ?? [],
    etcdMembers,
    serviceRange: publishedServiceRange(service)?.range,
    unreadable,
  }
}

function listEndpoints({ endpoints = [], ports = [] }: Slice): Endpoint[] {
  const hosts = endpoints.flatMap(({ addresses }) => addresses)
  return ports.flatMap(({ port }) => hosts.map((host) => ({ host, port })))
}

function chooseTunnelPort(type: Backend, port: number | undefined): number | undefined {
  return hasTunnel({ type }) ? tunnelPort({ type, port }) : undefined
}

/** The advertised address comes first. */
export function listMachineAddresses({ status }: Machine): string[] {
  const addresses = (status?.addresses ?? []).filter(({ type }) => type !== 'Hostname').map(({ address }) => address)
  return status?.agent ? [status.agent.address, ...addresses] : addresses
}
