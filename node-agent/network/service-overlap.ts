/** Finds the parts of the Service range that belong to real hosts, which the Service rules must leave alone. Pure. */

import { HOST_ADDRESSES } from '../../crds/keys/network.ts'
import { contains, parseAddress, rangeText } from '../../crds/subnet/ipv4-range.ts'
import { isInServiceRange, type ServiceRange } from '../../crds/subnet/service-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { conflictsWith, type HostNetworks } from '../../lib/os/host-networks.ts'
import { abbreviateList } from '../../lib/util/text.ts'

/** The Service range as it applies to this machine. */
export interface ServiceNetwork extends ServiceRange {
  /** Overlapping networks and hosts, in CIDR notation. Traffic to them passes unless it matches a Service's port. */
  readonly exempt: readonly string[]
  /** This machine's addresses in the range. */
  readonly localHosts: readonly string[]
  /** The addresses of gateways, servers and other machines in the range. This machine must not claim them. */
  readonly remoteHosts: readonly string[]
  /** Describes the overlap; undefined if there is none. */
  readonly warning: string | undefined
}

const MAX_NAMED = 3

/** `fleetAddresses` are those of the API servers and all machines. */
export function planServiceNetwork(
  services: ServiceRange,
  host: HostNetworks,
  fleetAddresses: readonly string[],
): ServiceNetwork {
  const inRange = (addresses: readonly string[]) =>
    [...new Set(addresses)].filter((one) => isInServiceRange(services, one)).toSorted()
  const localHosts = inRange(host.addresses)
  const remoteHosts = inRange([...host.gateways, ...fleetAddresses]).filter((one) => !localHosts.includes(one))
  const networks = host.used.filter((used) => conflictsWith(services.range, used))
  const isCovered = (address: string) =>
    networks.some(({ range }) => contains(range, { first: parseAddress(address) ?? 0, length: 32 }))
  const overlaps = new Map([
    ...networks.map(({ range, link }) => [rangeText(range), `${rangeText(range)} on ${link}`] as const),
    ...remoteHosts.filter((one) => !isCovered(one)).map((one) => [`${one}/32`, `the host ${one}`] as const),
  ])
  const warning =
    overlaps.size === 0 ? undefined : describeOverlap(services, [...overlaps.values()].toSorted(), remoteHosts)
  return { ...services, exempt: [...overlaps.keys()].toSorted(), localHosts, remoteHosts, warning }
}

function describeOverlap(
  { cidr, apiAddress, dnsAddress }: ServiceRange,
  overlaps: readonly string[],
  remoteHosts: readonly string[],
): string {
  const lost = Object.entries({ 'the API': apiAddress, DNS: dnsAddress })
    .filter(([, address]) => remoteHosts.includes(address))
    .map(([name, address]) => `; pods cannot reach ${name}, because another host has ${address}`)
  return `the Service range ${cidr} overlaps ${abbreviateList(overlaps, MAX_NAMED)}${lost.join('')}`
}

export function machineAddresses(subnets: readonly Readonly<Subnet>[]): string[] {
  return subnets.flatMap(({ metadata, spec }) => [
    ...[spec.publicIP, spec.privateIP].filter((address) => address !== undefined),
    ...(metadata.annotations?.[HOST_ADDRESSES]?.split(',') ?? []),
  ])
}

export function isHostAddress(address: string, { localHosts, remoteHosts }: ServiceNetwork): boolean {
  return localHosts.includes(address) || remoteHosts.includes(address)
}

/** Undefined if another host has the address. On `lo` it would cut this machine off from that host. */
export function claimableAddress(services: ServiceNetwork, name: 'apiAddress' | 'dnsAddress'): string | undefined {
  return services.remoteHosts.includes(services[name]) ? undefined : services[name]
}

/** The state of a machine that has no addresses in the range. */
export function withoutOverlap(services: ServiceRange): ServiceNetwork {
  return { ...services, exempt: [], localHosts: [], remoteHosts: [], warning: undefined }
}
