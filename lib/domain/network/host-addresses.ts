/** The addresses from which the processes of a machine connect to pods. Pure. */
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { gatewayOf, readSubnets } from './subnet-network.ts'

/** By machine: the addresses that its host processes use for traffic with pods. */
export type MachineAddresses = ReadonlyMap<string, readonly string[]>

export function machineAddresses(subnets: readonly Readonly<Subnet>[]): MachineAddresses {
  const found = new Map<string, string[]>()
  for (const { subnet, range } of readSubnets(subnets).leases) {
    const { machineName, publicIP, privateIP: address = publicIP } = subnet.spec
    if (machineName === undefined) continue
    const [network = ''] = subnet.spec.cidr.split('/')
    const others = found.get(machineName) ?? []
    found.set(machineName, [...others, network, gatewayOf(range), ...(address ? [address] : [])])
  }
  return found
}
