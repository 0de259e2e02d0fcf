/** The hosts of the fleet after the command, and the connections between them that do not exist yet. Pure. */
import { hostOf, isLoopback } from '../../../../api-server/managed-etcd/addresses.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { isMachineReady } from '../../../../lib/domain/machines/state.ts'
import type { MemberReport } from '../../../../lib/domain/server-api/control-plane.ts'
import { findHostMachines } from '../../../../lib/domain/server-api/membership.ts'
import type { ExaminedHost } from './facts.ts'
import { type Endpoint, type FleetState, listMachineAddresses } from './fleet-state.ts'
import { findConflict, listNewPorts, listTunnelPorts, type Port, type PortPurpose, tcpPort } from './ports.ts'

export interface LocatedHost extends ExaminedHost {
  /** The address at which the other hosts will reach it. */
  readonly fleetAddress: string
  /** The address that ssh connects to, if it is known. */
  readonly sshAddress: string | undefined
}

export interface Listener extends Port {
  readonly host: string
}

export interface Node {
  /** Names the host in messages. */
  readonly label: string
  readonly address: string
  /** Undefined for a member that the user has not listed. */
  readonly listed?: LocatedHost
  /** Undefined for a server without an agent. */
  readonly machineName?: string
  /** The ports of the roles that it has. */
  readonly ports: Listener[]
  /** The ports of the roles that it gets. */
  readonly newPorts: readonly Listener[]
}

export interface Flow {
  readonly from: Node
  readonly to: Node
  readonly port: Listener
}

/** Leaves out the members that are down, because they must not keep a host from joining. */
export function planNodes(hosts: readonly LocatedHost[], fleet: FleetState): Node[] {
  const isListed = ({ metadata }: Machine): boolean => hosts.some(({ host }) => host.machineName === metadata.name)
  const members = fleet.machines.filter((machine) => isMachineReady(machine) && !isListed(machine))
  const nodes = [...hosts.map((host) => planListed(host, fleet)), ...members.map((member) => planMember(member, fleet))]
  for (const listener of listServerPorts(fleet)) {
    const { host } = listener
    const owner = findServerNode(host, nodes, fleet)
    if (owner) owner.ports.push(listener)
    else nodes.push({ label: `server ${host}`, address: host, ports: [listener], newPorts: [] })
  }
  return nodes
}

/** A server may advertise a name, or another address than its machine does. */
function findServerNode(host: string, nodes: readonly Node[], { etcdMembers, machines }: FleetState): Node | undefined {
  const member = etcdMembers.find(({ peerUrls }) => peerUrls.some((url) => hostOf(url) === host))
  const [machine, rival] = member ? findHostMachines(member, machines) : []
  const byAddress = nodes.find(
    ({ address, listed }) => address === host || (listed?.host.isServer && listed.sshAddress === host),
  )
  if (byAddress || machine === undefined || rival) return byAddress
  return nodes.findLast(({ machineName }) => machineName === machine.metadata.name)
}

function planListed(listed: LocatedHost, fleet: FleetState): Node {
  const { target, name, fleetAddress, becomesMachine } = listed
  const freePorts = listNewPorts(listed, fleet).filter((port) => findConflict(listed, port) === undefined)
  return {
    label: target,
    address: fleetAddress,
    listed,
    machineName: name,
    ports: becomesMachine ? [] : atHost(fleetAddress, listTunnelPorts(fleet)),
    newPorts: atHost(fleetAddress, freePorts),
  }
}

function planMember(machine: Machine, fleet: FleetState): Node {
  const { name } = machine.metadata
  const [address = ''] = listMachineAddresses(machine)
  const ports = atHost(address, listTunnelPorts(fleet))
  return { label: `machine ${name}`, address, machineName: name, ports, newPorts: [] }
}

function atHost(host: string, ports: readonly Port[]): Listener[] {
  return ports.map((port) => ({ ...port, host }))
}

/** The API and etcd ports of the servers that are up. A lost server stays in `apiServers` until its lease expires. */
export function listServerPorts({ apiServers, etcdMembers }: FleetState): Listener[] {
  const lost = etcdMembers.filter(({ answers }) => !answers).flatMap(listMemberEndpoints)
  const api = apiServers.filter(({ host }) => !lost.some((member) => member.host === host))
  const etcd = etcdMembers.filter(({ answers }) => answers).flatMap(listMemberEndpoints)
  const listeners = [
    ...api.map(({ host, port }) => ({ host, ...tcpPort(port, 'API') })),
    ...etcd.map(({ host, port }) => ({ host, ...tcpPort(port, 'etcd') })),
  ]
  return listeners.filter(({ host }) => !isLoopback(host))
}

function listMemberEndpoints({ clientUrls, peerUrls }: MemberReport): Endpoint[] {
  return [...clientUrls, ...peerUrls].map((url) => ({ host: hostOf(url), port: Number(new URL(url).port) }))
}

export function planFlows(nodes: readonly Node[]): Flow[] {
  return nodes.flatMap((to) =>
    nodes
      .filter((from) => from !== to)
      .flatMap((from) => {
        const toNewPorts = to.newPorts.filter(({ purpose }) => isClient(from, purpose))
        const toOldPorts = to.ports.filter(({ purpose }) => becomesClient(from, purpose))
        return [...toNewPorts, ...toOldPorts].map((port) => ({ from, to, port }))
      }),
  )
}

function isClient({ listed, ports, machineName }: Node, purpose: PortPurpose): boolean {
  if (purpose !== 'etcd' && purpose !== 'agent') return machineName !== undefined
  return listed?.becomesServer === true || ports.some((port) => port.purpose === 'API' || port.purpose === 'etcd')
}

function becomesClient({ listed }: Node, purpose: PortPurpose): boolean {
  // A member's WireGuard port is open to every address or to none, and answers only known keys.
  if (listed === undefined || purpose === 'WireGuard') return false
  return purpose === 'etcd' ? listed.becomesServer : listed.becomesMachine
}
