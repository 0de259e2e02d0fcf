/** Recognizes a host behind NAT from the probes that did not reach it. Pure. */
import { isIPv4 } from 'node:net'
import { contains, isPublicAddress, parseEnclosingRange } from '../../../../crds/subnet/ipv4-range.ts'
import { commandBlock, error, type Problem, warning } from './finding.ts'
import type { FleetState } from './fleet-state.ts'
import type { Observations } from './probes.ts'
import type { LocatedHost, Node } from './topology.ts'

/** The nodes on other networks that reach none of the host's ports. */
export function findPeersOutsideNat(node: Node, observations: Observations): Node[] {
  const host = node.listed
  if (host === undefined) return []
  const { fleetAddress } = host
  if (!isIPv4(fleetAddress) || isPublicAddress(fleetAddress)) return []
  const probes = observations.probes.filter(({ to }) => to === node)
  const hasFirewall = observations.reports.get(node)?.firewalls.some(({ deniesByDefault }) => deniesByDefault)
  const senders = new Set(probes.filter(({ outcome }) => outcome !== undefined).map(({ from }) => from))
  return [...senders].filter((peer) => {
    if (probes.some(({ from, outcome }) => from === peer && outcome === 'open')) return false
    if (peer.address === fleetAddress) return true
    if (isNeighbor(host, peer.address)) return false
    // Within one private block, such as the subnets of a cloud network, a firewall is the likelier cause.
    const isInSameBlock = !isPublicAddress(peer.address) && peer.address.split('.')[0] === fleetAddress.split('.')[0]
    return !isInSameBlock || (!hasFirewall && findOutsideAddress(host) !== undefined)
  })
}

function isNeighbor({ facts }: LocatedHost, address: string): boolean {
  const peer = parseEnclosingRange(`${address}/32`)
  return peer !== undefined && facts.networks.some(({ range, isRemote }) => !isRemote && contains(range, peer))
}

function findOutsideAddress({ sshAddress, fleetAddress, facts }: LocatedHost): string | undefined {
  return [fleetAddress, ...facts.addresses].includes(sshAddress ?? '') ? undefined : sshAddress
}

/** `peers` and `ports` are formatted lists. */
export function describeNat(host: LocatedHost, peers: string, ports: string, fleet: FleetState): Problem {
  const cause = `it appears to be behind NAT: ${peers} cannot reach its private address ${host.fleetAddress}`
  const alternatives = [
    `If a public address forwards ${ports} to it, list it as ${host.target},address=${findOutsideAddress(host) ?? 'IP'}`,
    'If a firewall separates the hosts instead, open those ports there.',
  ]
  if (host.becomesServer) {
    const advice = 'A server must be reachable. With WireGuard, "flotilla machine add" without --server accepts it.'
    return error(cause, advice, ...alternatives)
  }
  if (fleet.backend === 'wireguard' || fleet.backend === 'alloc')
    return warning(cause, 'It joins with outgoing connections only.')
  const advice = fleet.isNew
    ? ['Such a machine needs WireGuard: create the fleet with "flotilla machine init".']
    : commandBlock('Such a machine needs WireGuard. To switch the fleet, run', ['flotilla network set wireguard'])
  return error(cause, ...advice, ...alternatives)
}
