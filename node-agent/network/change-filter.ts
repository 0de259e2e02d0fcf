/**
 * Selects the changes of Subnets that need a round, which runs about ten programs. When a machine fails or returns,
 * every other machine updates its lease's status, so a round for each update would grow with the square of the fleet.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { readSubnets } from '../../lib/domain/network/subnet-network.ts'
import { findRelay, isDirect, readWireguard, sessionsOf } from '../../lib/domain/network/wireguard.ts'

export interface ChangeFilter {
  /** Call it when a round reads the Subnets. */
  beginRound(): void
  needsRound(previous: Readonly<Subnet> | undefined, current: Readonly<Subnet> | undefined): boolean
}

interface IndirectPath {
  readonly to: string
  /** Undefined if there is no path. */
  readonly relay: string | undefined
}

export function createChangeFilter(machineName: string, subnets: () => readonly Readonly<Subnet>[]): ChangeFilter {
  let plannedPaths: readonly IndirectPath[] | undefined
  return {
    beginRound: () => {
      plannedPaths = listIndirectPaths(subnets(), machineName)
    },
    needsRound: (previous, current) => {
      if (previous === undefined || current === undefined) return true
      const isOtherLease = current.spec.parent !== undefined && current.spec.machineName !== machineName
      if (!isOtherLease || !isDeepStrictEqual(withoutStatus(previous), withoutStatus(current))) return true
      return !isDeepStrictEqual(listIndirectPaths(subnets(), machineName), plannedPaths)
    },
  }
}

function withoutStatus({ metadata, spec }: Readonly<Subnet>): object {
  return { metadata: { ...metadata, resourceVersion: undefined, managedFields: undefined }, spec }
}

/** These paths are all that a round derives from the status of other leases. */
function listIndirectPaths(subnets: readonly Readonly<Subnet>[], machineName: string): IndirectPath[] {
  const { network, leases } = readSubnets(subnets)
  if (network?.backend.type !== 'wireguard') return []
  const others = readWireguard(network, leases).peers.filter(({ subnet }) => subnet.spec.machineName !== machineName)
  const ownLeases = leases.filter(({ subnet }) => subnet.spec.machineName === machineName)
  return ownLeases.flatMap(({ subnet }) => {
    const own = sessionsOf(subnet)
    const indirect = others.filter((peer) => !isDirect(own, peer))
    return indirect.map((peer) => ({ to: peer.name, relay: findRelay(own, peer, others)?.name }))
  })
}
