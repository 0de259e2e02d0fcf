/** Computes the kernel state that this machine needs to reach all other pod ranges. Pure. */

import { createHash } from 'node:crypto'
import { addressText, contains, type Ipv4Range, parseAddress, rangeText } from '../../crds/subnet/ipv4-range.ts'
import { readVxlanSources, tunnelPort } from '../../lib/domain/network/backend.ts'
import { DEFAULT_VNI, type Lease, type Network } from '../../lib/domain/network/subnet-network.ts'
import { conflictsWith, type UsedRange } from '../../lib/os/host-networks.ts'
import { deviceName, forwarderAddressOf, WIREGUARD_DEVICE } from './names.ts'
import type { Ranges } from './rules.ts'

/** The interface that leads to the other machines. */
export interface Uplink {
  readonly link: string
  readonly mtu: number
  /** Empty on an IPv6-only machine. */
  readonly address: string
  /** Its stable global IPv6 address. Read only for WireGuard. */
  readonly ipv6?: string | undefined
  /** Directly connected ranges. */
  readonly ranges: readonly Ipv4Range[]
}

/** Must be unique among the machine's devices. */
export interface Tunnel {
  readonly name: string
  readonly vni: number
  readonly port: number
}

/** The VXLAN tunnel endpoint (VTEP). */
export interface Device extends Tunnel {
  readonly mac: string
  readonly mtu: number
  /** Its address in the pod network. */
  readonly address: string
  readonly uplink: Pick<Uplink, 'link' | 'address'>
}

export interface Route {
  /** Empty on a point-to-point link. */
  readonly via: string
  readonly link: string
  /** Treats `via` as directly reachable although it is in none of the link's ranges. */
  readonly onlink: boolean
  /** Set if it is lower than that of the link. */
  readonly mtu?: number | undefined
}

export interface Mesh {
  readonly device: Device | undefined
  /** The settings of the WireGuard device. Without them, the device is deleted. */
  readonly wireguard?: Pick<Device, 'address' | 'mtu'>
  /** By range. */
  readonly routes: ReadonlyMap<string, Route>
  /** The MAC addresses of remote VTEPs, by pod network address. */
  readonly neighbors: ReadonlyMap<string, string>
  /** FDB entries: the machine address for each MAC address. */
  readonly forwarding: ReadonlyMap<string, string>
  /** The addresses from which other lease holders send VXLAN packets. */
  readonly vteps?: readonly string[]
  /** The addresses from which other lease holders forward the clients of published ports. */
  readonly forwarders?: readonly string[]
  /** Undefined if there is no pod network. */
  readonly ranges: Ranges | undefined
  /** Leases that cannot be reached, with the reason. */
  readonly unreachable: readonly string[]
}

export const NO_MESH: Mesh = {
  device: undefined,
  routes: new Map(),
  neighbors: new Map(),
  forwarding: new Map(),
  ranges: undefined,
  unreachable: [],
}

/** The VXLAN, UDP, IP and Ethernet headers. */
const VXLAN_BYTES = 50
/** The WireGuard, UDP and IPv6 headers. */
const WIREGUARD_BYTES = 80
/** Jumbo frames end at a provider's border. */
const INTERNET_MTU = 1_500
const MAC = /^[0-9a-f]{2}(?::[0-9a-f]{2}){5}$/i

export interface MeshInput {
  readonly network: Network
  readonly localLease: Lease
  readonly leases: readonly Lease[]
  readonly uplink: Uplink
  /** The address in this machine's lease. Default: that of the uplink. */
  readonly publicIP?: string | undefined
  /** The VTEP's MAC address; see `vtepMac`. */
  readonly mac: string
  /** See `Ranges`. */
  readonly docker?: string | undefined
  readonly services: Ranges['services']
}

export function buildMesh(input: MeshInput): Mesh {
  const others = input.leases.filter(({ subnet }) => subnet !== input.localLease.subnet)
  return { ...buildBackendMesh(input), forwarders: others.map(({ range }) => forwarderAddressOf(range)) }
}

function buildBackendMesh(input: MeshInput): Mesh {
  const { network, localLease, leases, uplink, publicIP = uplink.address, docker, services } = input
  const all = network.ranges.map((range) => rangeText(range))
  const { type, directRouting } = network.backend
  const isTunneled = type === 'wireguard' || (type === 'vxlan' && !directRouting)
  const ranges = {
    own: rangeText(localLease.range),
    all,
    isMasqueraded: type !== 'alloc',
    isTunneled,
    services,
    ...(docker && { docker }),
  }
  if (!ranges.isMasqueraded) return { ...NO_MESH, ranges }
  if (type === 'wireguard') return wireguardMesh(input, ranges)
  const peers = leases.filter(({ subnet }) => subnet !== localLease.subnet && subnet.spec.publicIP !== publicIP)
  const mesh = { routes: new Map<string, Route>(), neighbors: new Map(), forwarding: new Map(), unreachable: [] }
  for (const peer of peers) connect(peer, input, mesh)
  if (type !== 'vxlan') return { ...mesh, device: undefined, ranges }
  const { port, vni } = tunnelOf(network)
  return {
    ...mesh,
    // A single machine needs no tunnel.
    device: peers.length > 0 ? vtepDevice(input) : undefined,
    vteps: peers.flatMap(listSourceAddresses),
    ranges: { ...ranges, vxlan: { port, vni, extraSources: readVxlanSources(network.root) ?? [] } },
  }
}

/** A machine behind 1:1 NAT is not translated on the way to its neighbors. */
function listSourceAddresses({ subnet: { spec } }: Lease): string[] {
  return [spec.publicIP ?? '', spec.privateIP ?? ''].filter((address) => parseAddress(address) !== undefined)
}

/** One route covers all peers, because WireGuard selects the peer itself. */
function wireguardMesh({ network, localLease, uplink, services }: MeshInput, ranges: Ranges): Mesh {
  const address = addressText(localLease.range.first)
  // A connection to a Service needs a route before it is translated, and an IPv6-only machine has no default one.
  const routed = uplink.address === '' ? [...ranges.all, services.cidr] : ranges.all
  return {
    ...NO_MESH,
    wireguard: { address, mtu: mtuOf(network, uplink) },
    routes: new Map(routed.map((range) => [range, { via: '', link: WIREGUARD_DEVICE, onlink: false }])),
    ranges: { ...ranges, wireguard: { port: tunnelOf(network).port, address, hostAddress: uplink.address } },
  }
}

/** Stable and unique per machine, so peers need no update when the device is recreated. */
export function vtepMac(machineName: string, machineID: string): string {
  const [first = 0, ...rest] = createHash('sha256').update(`${machineID} ${machineName}`).digest().subarray(0, 6)
  const bytes = [(first & 0xfc) | 0x02, ...rest] // unicast, locally administered
  return bytes.map((byte) => byte.toString(16).padStart(2, '0')).join(':')
}

export function mtuOf({ backend: { type }, root }: Network, uplink: Pick<Uplink, 'mtu'>): number {
  if (type === 'wireguard')
    return Math.min(uplink.mtu - WIREGUARD_BYTES, root.spec.mtu ?? INTERNET_MTU - WIREGUARD_BYTES)
  return Math.min(type === 'vxlan' ? uplink.mtu - VXLAN_BYTES : uplink.mtu, root.spec.mtu ?? uplink.mtu)
}

/**
 * Lowering the MTU of Docker's default bridge takes a restart of Docker, so it never goes below that of `vxlan`. The
 * machine's routes enforce a lower one.
 */
export function dockerMtuOf(network: Network, uplink: Pick<Uplink, 'mtu'>): number {
  return Math.max(mtuOf(network, uplink), uplink.mtu - VXLAN_BYTES)
}

export function tunnelOf({ backend }: Network): Tunnel {
  const { vni = DEFAULT_VNI } = backend
  return { name: deviceName(vni), vni, port: tunnelPort(backend) }
}

function vtepDevice({ network, localLease, uplink, mac }: MeshInput): Device {
  return {
    ...tunnelOf(network),
    mac,
    mtu: mtuOf(network, uplink),
    address: addressText(localLease.range.first),
    uplink,
  }
}

interface Draft {
  readonly routes: Map<string, Route>
  readonly neighbors: Map<string, string>
  readonly forwarding: Map<string, string>
  readonly unreachable: string[]
}

function connect({ subnet, range }: Lease, { network, uplink }: MeshInput, mesh: Draft): void {
  const { publicIP, privateIP, vtepMAC } = subnet.spec
  if (publicIP === undefined) return // reserved, but not assigned yet
  const address = parseAddress(publicIP)
  const { type, directRouting } = network.backend
  // Different sites can use the same private range, so only host-gw, which requires one link, relies on privateIP.
  const nextHop = [publicIP, ...(type === 'host-gw' && privateIP ? [privateIP] : [])].find((ip) => isOnLink(ip, uplink))
  const cidr = rangeText(range)
  if (nextHop && (type === 'host-gw' || directRouting)) {
    const { mtu = uplink.mtu } = network.root.spec
    mesh.routes.set(cidr, { via: nextHop, link: uplink.link, onlink: false, ...(mtu < uplink.mtu && { mtu }) })
    return
  }
  const why = tunnelProblem(type, address, vtepMAC, mesh)
  if (why !== undefined || vtepMAC === undefined) {
    mesh.unreachable.push(`${cidr} at ${publicIP}: ${why}`)
    return
  }
  const via = addressText(range.first)
  mesh.routes.set(cidr, { via, link: tunnelOf(network).name, onlink: true })
  mesh.neighbors.set(via, vtepMAC.toLowerCase())
  mesh.forwarding.set(vtepMAC.toLowerCase(), publicIP)
}

function isOnLink(address: string, { ranges }: Uplink): boolean {
  const first = parseAddress(address)
  return first !== undefined && ranges.some((range) => contains(range, { first, length: 32 }))
}

function tunnelProblem(
  type: string,
  address: number | undefined,
  mac: string | undefined,
  { forwarding }: Draft,
): string | undefined {
  if (address === undefined) return 'not an IPv4 address'
  if (type === 'host-gw') return 'it is behind a router, but host-gw requires all machines to be on one layer 2 network'
  if (mac === undefined || !MAC.test(mac)) return 'it has no vtepMAC'
  return forwarding.has(mac.toLowerCase()) ? `another machine also uses the vtepMAC ${mac}` : undefined
}

/** Describes an overlap between the pod network and the machine's other ranges, if any. */
export function findRangeConflict({ ranges }: Pick<Network, 'ranges'>, used: readonly UsedRange[]): string | undefined {
  for (const range of ranges)
    for (const other of used)
      if (conflictsWith(range, other))
        return `${rangeText(range)} overlaps ${rangeText(other.range)}, which this machine uses on ${other.link}`
  return undefined
}
