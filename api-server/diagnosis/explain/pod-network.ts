/** Explains how a machine reaches its peers, and warns about pod traffic that crosses the internet unencrypted. */

import { isPublicAddress } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { readPendingSwitch } from '../../../lib/domain/network/backend.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import {
  findRelay,
  holderOf,
  isDirect,
  readWireguard,
  type WireguardPeer,
} from '../../../lib/domain/network/wireguard.ts'
import { abbreviateList } from '../../../lib/util/text.ts'

const MAX_NAMED = 3

/** One line for each other lease. Empty unless the backend is WireGuard, since only that tracks every peer. */
export function describePeers(machineName: string, subnets: readonly Readonly<Subnet>[]): string[] {
  const { network, leases } = readSubnets(subnets)
  if (network?.backend.type !== 'wireguard') return []
  const { peers, faults } = readWireguard(network, leases)
  const own = peers.findLast(({ subnet }) => subnet.spec.machineName === machineName)
  const byName = new Map(peers.map((peer) => [peer.name, peer]))
  const lines = leases.flatMap(({ subnet }) => {
    const [peer, fault] = [byName.get(subnet.metadata.name), faults.get(subnet.metadata.name)]
    if (subnet.spec.machineName === machineName) return fault ? `all peers: unreachable: ${fault.message}` : []
    const path = fault ? `unreachable: ${fault.message}` : own && peer && describePath(own, peer, peers)
    return path ? `peer ${holderOf(subnet)}: ${path}` : []
  })
  return lines.sort()
}

function describePath(own: WireguardPeer, peer: WireguardPeer, peers: readonly WireguardPeer[]): string {
  const hasReported = ({ subnet, disconnected }: WireguardPeer) => disconnected || !subnet.spec.machineName
  if (isDirect(own, peer)) return hasReported(own) && hasReported(peer) ? 'direct' : 'connecting'
  const relay = findRelay(own, peer, peers)
  if (relay) return `relayed through ${holderOf(relay.subnet)}`
  return `unreachable: no handshake with ${peer.endpoints.join(' or ') || 'it'}, and no machine reaches both`
}

export function findPlainTextWarning(
  subnets: readonly Readonly<Subnet>[],
): { readonly root: Readonly<Subnet>; readonly message: string } | undefined {
  const { network, leases } = readSubnets(subnets)
  if (network?.backend.type !== 'vxlan' && network?.backend.type !== 'host-gw') return undefined
  const held = leases.map(({ subnet }) => subnet).filter(({ spec }) => spec.publicIP !== undefined)
  const exposed = held.filter(({ spec }) => isPublicAddress(spec.publicIP ?? '')).map(holderOf)
  if (held.length < 2 || exposed.length === 0) return undefined
  const remedy = readPendingSwitch(network.root)
    ? 'the switch to WireGuard is pending'
    : 'to encrypt it, run: flotilla network set wireguard'
  const message = `pod traffic crosses the public addresses of ${abbreviateList(exposed.sort(), MAX_NAMED)} unencrypted; ${remedy}`
  return { root: network.root, message }
}
