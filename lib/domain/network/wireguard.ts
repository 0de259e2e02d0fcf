/**
 * Derives the WireGuard peers, and the path between any two, from the leases. Pure: WireGuard accepts a range from only
 * one peer, so both ends of a relayed path must choose the same relay.
 */
import { BlockList, isIPv6 } from 'node:net'
import { WIREGUARD_SUPPORT } from '../../../crds/keys/network.ts'
import { checkSpecialAddress } from '../../../crds/subnet/endpoint-address.ts'
import { addressText, contains, parseAddress } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import type { Lease, Network, SubnetProblem } from './subnet-network.ts'

export const SUPPORTED = 'ready'

export interface WireguardPeer extends Lease {
  /** The name of the lease. */
  readonly name: string
  /** That of its device: the first of its range. */
  readonly address: string
  readonly publicKey: string
  readonly endpoints: readonly string[]
  /** The leases with which it has no session; undefined until it has reported. */
  readonly disconnected: ReadonlySet<string> | undefined
}

export interface WireguardAnalysis {
  /** Oldest first. */
  readonly peers: readonly WireguardPeer[]
  /** Why a lease that is in use is not a peer, by name. */
  readonly faults: ReadonlyMap<string, SubnetProblem>
}

/** 32 bytes in canonical base64, so that each key has one spelling. */
const KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/
/** Not a valid public key. */
export const ZERO_KEY = `${'A'.repeat(43)}=`
const ENDPOINT = /^(?:([\d.]{7,15})|\[([\da-fA-F:]{2,39})\]):([1-9]\d{0,4})$/
/** IPv4 addresses in IPv6 notation. */
const MAPPED = new BlockList()
MAPPED.addSubnet('::ffff:0:0', 96, 'ipv6')

/** Host names are not allowed, because `wg` would block on resolving them. */
export function isValidEndpoint(text: string, { ranges }: Pick<Network, 'ranges'>): boolean {
  const [, ipv4, ipv6 = '', port] = ENDPOINT.exec(text) ?? []
  const first = parseAddress(ipv4 ?? '')
  const isUnderlay =
    first === undefined
      ? isIPv6(ipv6) && !MAPPED.check(ipv6, 'ipv6')
      : !ranges.some((all) => contains(all, { first, length: 32 }))
  return isUnderlay && Number(port) <= 65_535 && checkSpecialAddress(ipv4 ?? ipv6) === undefined
}

/** Objects are immutable, so a change to one lease parses only that lease, unless the root has changed too. */
const parsed = new WeakMap<object, { readonly root: object; readonly peer: WireguardPeer | SubnetProblem }>()

export function readWireguard(network: Network, leases: readonly Lease[]): WireguardAnalysis {
  const byKey = new Map<string, WireguardPeer>()
  const faults = new Map<string, SubnetProblem>()
  for (const lease of leases) {
    const { spec, metadata } = lease.subnet
    if ((spec.machineName ?? spec.publicIP ?? spec.wireguard) === undefined) continue // an unused reservation
    const cached = parsed.get(lease.subnet)
    const peer = cached?.root === network.root ? cached.peer : readPeer(lease, network)
    if (peer !== cached?.peer) parsed.set(lease.subnet, { root: network.root, peer })
    const older = 'reason' in peer ? undefined : byKey.get(peer.publicKey)
    if ('reason' in peer) faults.set(metadata.name, peer)
    else if (older) faults.set(metadata.name, { reason: 'DuplicateKey', message: `${older.name} has the same key` })
    else byKey.set(peer.publicKey, peer)
  }
  return { peers: [...byKey.values()], faults }
}

function readPeer(lease: Lease, network: Network): WireguardPeer | SubnetProblem {
  const { spec } = lease.subnet
  if (spec.wireguard === undefined) {
    const cause = hasCurrentAgent(lease.subnet) ? 'has not published a key yet' : 'does not support WireGuard'
    return { reason: 'NoPublicKey', message: `the agent of ${holderOf(lease.subnet)} ${cause}` }
  }
  const { publicKey, endpoints = [] } = spec.wireguard
  if (!KEY.test(publicKey) || publicKey === ZERO_KEY)
    return { reason: 'InvalidKey', message: 'spec.wireguard.publicKey is not a key as "wg pubkey" prints it' }
  const invalid = endpoints.find((endpoint) => !isValidEndpoint(endpoint, network))
  if (invalid !== undefined) {
    const message = `${JSON.stringify(invalid)} is not an IP address outside the pod network and a port, such as 192.0.2.1:51820`
    return { reason: 'InvalidEndpoint', message }
  }
  const { subnet, range } = lease
  const { name, disconnected } = sessionsOf(subnet)
  return { subnet, range, name, address: addressText(range.first), publicKey, endpoints, disconnected }
}

export type Sessions = Pick<WireguardPeer, 'name' | 'disconnected'>

export function sessionsOf({ metadata, status }: Readonly<Subnet>): Sessions {
  return { name: metadata.name, disconnected: status?.wireguard && new Set(status.wireguard.disconnected) }
}

/** Assumed until either side reports otherwise, so that a new machine causes no writes by the others. */
export function isDirect(one: Sessions, other: Sessions): boolean {
  return !one.disconnected?.has(other.name) && !other.disconnected?.has(one.name)
}

/** The oldest machine that has a session with both, so that a joining machine does not move existing paths. */
export function findRelay(one: Sessions, other: Sessions, peers: readonly WireguardPeer[]): WireguardPeer | undefined {
  return peers.find((relay) => relay.disconnected && isDirect(one, relay) && isDirect(relay, other))
}

export function hasCurrentAgent({ metadata }: Readonly<Subnet>): boolean {
  return metadata.annotations?.[WIREGUARD_SUPPORT] !== undefined
}

export function holderOf({ metadata, spec }: Readonly<Subnet>): string {
  return spec.machineName ?? spec.publicIP ?? metadata.name
}
