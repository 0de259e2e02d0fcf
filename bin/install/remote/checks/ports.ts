/** The ports that a host's new roles need, and whether other programs hold them. Pure. */

import { isLoopback } from '../../../../api-server/managed-etcd/addresses.ts'
import { INGRESS_EXCLUDE_LABEL } from '../../../../crds/keys/ingress.ts'
import type { ExaminedHost, ListeningSocket } from './facts.ts'
import { commandBlock, error, type Problem, warning } from './finding.ts'
import type { FleetState } from './fleet-state.ts'

export type PortPurpose = 'API' | 'etcd' | 'agent' | 'VXLAN' | 'WireGuard' | 'Ingress'

export interface Port {
  readonly number: number
  readonly protocol: 'tcp' | 'udp'
  readonly purpose: PortPurpose
}

const SERVER_PORTS = [tcpPort(6443, 'API'), tcpPort(2379, 'etcd'), tcpPort(2380, 'etcd')]
const AGENT_PORT = tcpPort(10_250, 'agent')
const INGRESS_PORTS = [tcpPort(80, 'Ingress'), tcpPort(443, 'Ingress')]

export function tcpPort(number: number, purpose: PortPurpose): Port {
  return { number, protocol: 'tcp', purpose }
}

export function listTunnelPorts({ backend, tunnelPort }: FleetState): Port[] {
  if (tunnelPort === undefined) return []
  return [{ number: tunnelPort, protocol: 'udp', purpose: backend === 'wireguard' ? 'WireGuard' : 'VXLAN' }]
}

export function listNewPorts(host: ExaminedHost, fleet: FleetState): Port[] {
  const ports = host.becomesServer ? [...SERVER_PORTS] : []
  if (host.becomesMachine) ports.push(...listTunnelPorts(fleet), AGENT_PORT)
  if (host.becomesMachine && servesIngress(host)) ports.push(...INGRESS_PORTS)
  return ports
}

export function formatPort({ number, protocol, purpose }: Port): string {
  return `${number}/${protocol} (${purpose})`
}

export function servesIngress({ labels }: ExaminedHost): boolean {
  return labels[INGRESS_EXCLUDE_LABEL] !== 'true'
}

export function describeIngressExclusion({ target }: ExaminedHost): string {
  return `To keep the Ingress off this host, list it as ${target},label=${INGRESS_EXCLUDE_LABEL}=true`
}

export function checkPorts(host: ExaminedHost, fleet: FleetState): Problem[] {
  return listNewPorts(host, fleet).flatMap((port) => {
    const socket = findConflict(host, port)
    return socket ? describeConflict(host, port, socket, fleet) : []
  })
}

/** The socket of another program that keeps Flotilla from listening on the port. */
export function findConflict({ facts, host }: ExaminedHost, port: Port): ListeningSocket | undefined {
  // A removed machine may still have its tunnel device, whose socket belongs to no service.
  const mayHaveTunnel = host.machineName !== undefined && port.protocol === 'udp'
  return facts.sockets.find(({ protocol, address, port: number, service }) => {
    if (protocol !== port.protocol || number !== port.number) return false
    // Debian's etcd listens on loopback, and the fleet's does not.
    if (port.purpose === 'etcd' && isLoopback(address)) return false
    return service === undefined ? !mayHaveTunnel : !service.startsWith('flotilla-')
  })
}

function describeConflict(host: ExaminedHost, port: Port, socket: ListeningSocket, fleet: FleetState): Problem {
  const cause = `port ${formatPort(port)} is in use by ${socket.program ?? 'a network device'}`
  if (port.purpose === 'Ingress')
    return warning(
      cause,
      ...commandBlock('To keep the Ingress off this machine, run', [`flotilla ingress exclude ${host.name}`]),
    )
  if (port.protocol === 'tcp' || (fleet.isNew && port.purpose === 'VXLAN')) return error(cause, ...describeStop(socket))

  let freePort = port.number
  while (host.facts.sockets.some((other) => other.port === freePort)) freePort++
  if (fleet.isNew) return error(cause, `Pass --wireguard-port ${freePort}.`)
  const move = `flotilla network set ${fleet.backend} --port ${freePort}`
  return error(
    cause,
    ...commandBlock(`Free it, or open ${freePort}/udp on all machines and move the fleet there`, [move]),
  )
}

/** These services run other people's programs, and must not be stopped for one of them. */
const SUPERVISORS = /^(?:docker|containerd|ssh|cron|supervisor|snap\.docker)\./

function describeStop({ service }: ListeningSocket): string[] {
  if (service === undefined || SUPERVISORS.test(service)) return ['Stop it, or move it to another port.']
  return commandBlock('Move it to another port, or run on the host as root', [`systemctl disable --now ${service}`])
}
