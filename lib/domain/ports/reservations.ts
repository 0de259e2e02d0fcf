/** The ports and addresses that a namespace may use only with an administrator's permission. Pure. */
import type { EndpointSlice } from '../../../crds/kubernetes/index.ts'
import { isAgentSocket, listClosedSockets } from '../../../crds/machine/listening-sockets.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { groupBy } from '../../util/group-by.ts'
import { INGRESS_PORTS } from '../ingress/class.ts'
import { activeBackend, type Backend, hasTunnel, requestedBackend, tunnelPort } from '../network/backend.ts'
import { ALL_ADDRESSES, type Binding, overlaps } from './bindings.ts'
import { formatClaim } from './claims.ts'

export interface Reservation extends Binding {
  /** Completes "is reserved for". Names no object, because every user may see it. */
  readonly purpose: string
}

export interface Fleet {
  readonly machines: readonly Readonly<Machine>[]
  readonly subnets: readonly Readonly<Subnet>[]
  readonly serverSlices: readonly Readonly<EndpointSlice>[]
}

export interface Restriction {
  /** The port or address that an administrator would have to allow. */
  readonly item: string
  readonly message: string
}

export const HOST_SERVICE = 'a service of the machines'

/** Reserved even while nothing listens on them, because any machine may need them later. */
const WELL_KNOWN: readonly Reservation[] = [
  ...reserve('the Ingress proxy', 'TCP', INGRESS_PORTS),
  ...reserve('SSH', 'TCP', [22]),
  ...reserve('DNS', 'TCP', [53]),
  ...reserve('DNS', 'UDP', [53]),
  ...reserve('etcd', 'TCP', [2379, 2380, 4001]),
  ...reserve('the API server', 'TCP', [6443]),
  ...reserve('the agent', 'TCP', [10_250]),
  ...reserveTunnels([{ type: 'vxlan' }, { type: 'wireguard' }]),
]

export function listReservations({ machines, subnets, serverSlices }: Fleet, now: Date): Reservation[] {
  const roots = subnets.filter(({ spec }) => spec.parent === undefined)
  const serverPorts = serverSlices.flatMap(({ ports }) => ports ?? []).flatMap(({ port }) => port ?? [])
  const agentPorts = machines.flatMap(({ status }) => status?.agent?.port ?? [])
  const sockets = machines.flatMap(({ status }) => [
    ...(status?.listens ?? []).filter((socket) => !isAgentSocket(socket)),
    ...listClosedSockets(status, now),
  ])
  return [
    ...WELL_KNOWN,
    ...reserveTunnels(roots.flatMap((root) => [activeBackend(root), requestedBackend(root)])),
    ...reserve('the API server', 'TCP', serverPorts),
    ...reserve('the agent', 'TCP', agentPorts),
    ...sockets.map((socket) => ({ port: formatClaim(socket), address: socket.address, purpose: HOST_SERVICE })),
  ]
}

/** Returns a function that lists the permissions that a binding needs. */
export function createRestrictionLookup(
  reservations: readonly Reservation[],
  machines: Fleet['machines'],
): (binding: Binding) => Restriction[] {
  const byPort = groupBy(reservations, ({ port }) => port)
  const machineAddresses = new Set(machines.flatMap(listAddresses))
  return (binding) => {
    const { port, address, isHostPort } = binding
    const restrictions: Restriction[] = []
    const reservation = byPort.get(port)?.find((each) => overlaps(binding, each))
    if (reservation)
      restrictions.push({ item: port, message: `the port ${port} is reserved for ${reservation.purpose}` })
    // Such an external IP would capture the whole fleet's connections to another host.
    if (address !== undefined && !isHostPort && !machineAddresses.has(address))
      restrictions.push({ item: address, message: `the external IP ${address} is not the address of a machine` })
    return restrictions
  }
}

export function listAddresses({ status }: Readonly<Machine>): string[] {
  return (status?.addresses ?? []).map(({ address }) => address)
}

function reserveTunnels(backends: readonly Backend[]): Reservation[] {
  return reserve('the pod network', 'UDP', backends.filter(hasTunnel).map(tunnelPort))
}

function reserve(purpose: string, protocol: string, ports: readonly number[]): Reservation[] {
  return ports.map((port) => ({ port: formatClaim({ port, protocol }), address: ALL_ADDRESSES, purpose }))
}
