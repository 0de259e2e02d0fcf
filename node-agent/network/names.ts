/** The names and addresses of the pod network's kernel objects. */
import { addressText, type Ipv4Range, parseRange, sizeOf } from '../../crds/subnet/ipv4-range.ts'
import { gatewayOf } from '../../lib/domain/network/subnet-network.ts'

/** The nftables table of NetworkPolicies; that of the network itself is in rules.ts. */
export const POLICIES_TABLE = 'ip flotilla-policies'
/** Exists only while a machine is unreachable; see `node-agent/lost-machines`. */
export const LOST_TABLE = 'ip flotilla-lost'

/** The pod bridge. Every address on it belongs to the pod network. */
export const BRIDGE = 'flotilla-pods'

/** Docker's default bridge, which may have a part of the machine's range; see docker/settings.ts. */
export const DOCKER_BRIDGE = 'docker0'
/** Docker's own bridges: the default one and those of user-defined networks. */
export const isDockerBridge = (name: string): boolean => /^(?:docker0|br-[0-9a-f]{12})$/.test(name)

/** The machine's end of the link to the probe's namespace. Network managers leave links named veth* alone. */
export const PROBE_LINK = 'vethflotilla'
/** The UDP port on which the probe answers inside its namespace, and of its Service address. The rules answer TCP. */
export const PROBE_PORT = 4_240

/** The addresses in a machine's range that are not for pods: the first and the last two. */
export function reservedAddresses(cidr: string): Readonly<Record<'gateway' | 'probe' | 'forwarder', string>> {
  const range = parseRange(cidr)
  if (range === undefined) throw new Error(`${cidr} is not an address range`)
  return { gateway: gatewayOf(range), probe: probeAddressOf(range), forwarder: forwarderAddressOf(range) }
}

export function probeAddressOf(range: Ipv4Range): string {
  return addressText(range.first + sizeOf(range) - 2)
}

/**
 * The source of the connections that a machine forwards from a published port to another machine. It is the range's
 * broadcast address, which every backend routes to the machine and no other packet has as its source.
 */
export function forwarderAddressOf(range: Ipv4Range): string {
  return addressText(range.first + sizeOf(range) - 1)
}

/** flannel's name for the VXLAN device. */
export function deviceName(vni: number): string {
  return `flannel.${vni}`
}

/** It has the prefix of the VXLAN device, so that the same rules match both. */
export const WIREGUARD_DEVICE = 'flannel.wg'

/** Exists only with WireGuard. */
export interface TunnelHosts {
  readonly localMachine: string
  /** Those of the pod network. */
  readonly ranges: readonly Ipv4Range[]
  /** The address of each machine's device, by machine name. */
  readonly addresses: ReadonlyMap<string, string>
}

export function isPodNetworkLink(name: string): boolean {
  return name === BRIDGE || name.startsWith('flannel.')
}
