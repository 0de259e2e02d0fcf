/** Tracks each machine's address in the pod network: the first address of its subnet. */
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { gatewayOf, readSubnets } from '../../crds/subnet/subnet-network.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { createTrigger } from '../../lib/controller/controller.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'

export interface MachineAddresses extends Runnable {
  of(machine: string): string | undefined
}

/** `onChange` is called when a machine's address changes. */
export function createMachineAddresses(
  subnets: Pick<Informer<Subnet>, 'list' | 'subscribe'>,
  onChange: (machine: string) => void,
): MachineAddresses {
  let addresses: ReadonlyMap<string, string> = new Map()
  const refresh = (): void => {
    const before = addresses
    const { leases } = readSubnets(subnets.list())
    // The oldest lease wins if a machine holds several.
    addresses = new Map(
      leases
        .toReversed()
        .flatMap(({ subnet, range }) => (subnet.spec.machineName ? [[subnet.spec.machineName, gatewayOf(range)]] : [])),
    )
    for (const machine of new Set([...before.keys(), ...addresses.keys()]))
      if (before.get(machine) !== addresses.get(machine)) onChange(machine)
  }
  return {
    ...createTrigger('machine addresses', [subnets], refresh),
    of: (machine) => addresses.get(machine),
  }
}
