/** Derives from the Subnets which machines may be lost, and which have dropped their connections to this one. Pure. */

import { contains, type Ipv4Range, overlap, parseAddress } from '../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { readRebootTimeMs } from '../../lib/domain/network/boot.ts'
import type { Lease } from '../../lib/domain/network/subnet-network.ts'
import { groupBy } from '../../lib/util/group-by.ts'

/** The remote end of the connections to abort. */
export interface Peer {
  readonly machineName: string
  readonly range: Ipv4Range
  /** Empty if only the pod network is affected. */
  readonly hostAddresses: readonly string[]
  /** If set, only connections that have received nothing since this time are dead. */
  readonly resetAtMs?: number
}

export interface LeaseHolder extends Peer {
  readonly subnet: Readonly<Subnet>
}

export interface RemovedPeer extends Peer {
  readonly removedAtMs: number
}

/** Long enough for endpoints and DNS caches to forget a removed machine's addresses. */
const REMOVED_RETENTION_MS = 600_000

export function isInRange({ range }: Peer, address: string): boolean {
  const first = parseAddress(address)
  return first !== undefined && contains(range, { first, length: 32 })
}

export function hasAddress(peer: Peer, address: string): boolean {
  return isInRange(peer, address) || peer.hostAddresses.includes(address)
}

/** Machines behind NAT can share an address, which then identifies none of them. */
export function listOtherHolders(leases: readonly Lease[], ownName: string): LeaseHolder[] {
  const uses = groupBy(leases.flatMap(listHostAddresses), (address) => address)
  return leases.flatMap((lease) => {
    const { machineName } = lease.subnet.spec
    if (machineName === undefined || machineName === ownName) return []
    const hostAddresses = listHostAddresses(lease).filter((address) => uses.get(address)?.length === 1)
    return [{ ...lease, machineName, hostAddresses }]
  })
}

function listHostAddresses({ subnet: { spec } }: Lease): string[] {
  const addresses = new Set([spec.publicIP ?? '', spec.privateIP ?? ''])
  return [...addresses].filter((address) => parseAddress(address) !== undefined)
}

/** The machines that the control plane has given up. Their workloads may still be reachable. */
export function listSuspects(holders: readonly LeaseHolder[]): Peer[] {
  return holders.flatMap(({ subnet, machineName, range, hostAddresses }) => {
    const state = subnet.status?.machineState
    return state ? [{ machineName, range, hostAddresses: state === 'Lost' ? hostAddresses : [] }] : []
  })
}

/** Includes this machine, whose own pods may be connected to a backend that hangs. */
export function listIsolated(leases: readonly Lease[]): Peer[] {
  return leases.flatMap((lease) => {
    const { spec, status } = lease.subnet
    if (spec.machineName === undefined || status?.machineState !== 'Isolated') return []
    return [{ machineName: spec.machineName, range: lease.range, hostAddresses: listHostAddresses(lease) }]
  })
}

/** Adds the holders whose lease was deleted, and drops the ranges that are leased again. */
export function trackRemoved(
  removed: readonly RemovedPeer[],
  previousHolders: readonly Peer[],
  leases: readonly Lease[],
  nowMs: number,
): RemovedPeer[] {
  const leased = new Set(leases.map(({ range }) => range.first))
  const added = previousHolders
    .filter(({ range }) => !leased.has(range.first))
    .map(({ machineName, range }) => ({ machineName, range, hostAddresses: [], removedAtMs: nowMs }))
  return [...removed, ...added].filter(
    ({ range, removedAtMs }) =>
      nowMs - removedAtMs < REMOVED_RETENTION_MS && !leases.some((lease) => overlap(lease.range, range)),
  )
}

/** The machines that have rebooted, or aborted their connections to this one while it was unreachable. */
export function listResets(holders: readonly LeaseHolder[], ownName: string): Required<Peer>[] {
  const resets: Required<Peer>[] = []
  for (const { subnet, ...peer } of holders) {
    const rebootMs = readRebootTimeMs(subnet)
    if (rebootMs !== undefined) resets.push({ ...peer, resetAtMs: rebootMs })
    const record = subnet.status?.connectionResets?.find(({ machineName }) => machineName === ownName)
    if (record === undefined) continue
    const hostAddresses = record.hostNetwork ? peer.hostAddresses : []
    resets.push({ ...peer, hostAddresses, resetAtMs: Date.parse(record.time) })
  }
  return resets
}
