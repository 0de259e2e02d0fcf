/**
 * Derives the pod network, its leases and any configuration errors from all Subnets. Pure, so that agents and
 * controllers reach the same result.
 */

import {
  addressText,
  contains,
  type Ipv4Range,
  overlap,
  parseAddress,
  parseRange,
  rangeText,
  sizeOf,
} from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { activeBackend, type Backend } from './backend.ts'

export interface Network {
  readonly root: Readonly<Subnet>
  /** The range from which new leases are allocated. */
  readonly range: Ipv4Range
  /** `range`, plus previous root ranges that still contain leases. */
  readonly ranges: readonly Ipv4Range[]
  readonly leaseLength: number
  /** First addresses of the lowest and the highest range to lease. */
  readonly min: number
  readonly max: number
  /** The backend in use, which is not that of the root's spec while a switch is pending. */
  readonly backend: Backend
}

export interface Lease {
  readonly subnet: Readonly<Subnet>
  readonly range: Ipv4Range
}

/** A Subnet error, as reported in its condition. */
export interface SubnetProblem {
  readonly reason: string
  readonly message: string
}

export interface SubnetAnalysis {
  /**
   * The oldest Subnet without a parent, even if it is invalid, so that a mistake cannot promote another Subnet to root.
   */
  readonly root: Readonly<Subnet> | undefined
  /** Undefined if the root is missing or invalid. */
  readonly network: Network | undefined
  /** The valid leases, oldest first. They do not overlap. */
  readonly leases: readonly Lease[]
  /** All ranges in the network that any Subnet specifies, including invalid Subnets. */
  readonly taken: readonly Ipv4Range[]
  /** Keyed by Subnet name. */
  readonly faults: ReadonlyMap<string, SubnetProblem>
}

/** flannel's defaults. */
export const DEFAULT_VNI = 1
export const DEFAULT_LEASE_LENGTH = 24
/** A longer prefix leaves fewer than two usable addresses. */
const MAX_LEASE_LENGTH = 30
const MIN_LEASES_BITS = 2

export function readSubnets(subnets: readonly Readonly<Subnet>[]): SubnetAnalysis {
  const byAge = subnets
    .map((subnet) => ({ subnet, age: ageOf(subnet) }))
    .toSorted((one, other) => (one.age < other.age ? -1 : 1))
    .map(({ subnet }) => subnet)
  const [root, ...others] = byAge.filter(({ spec }) => spec.parent === undefined)
  const faults = new Map<string, SubnetProblem>()
  for (const { metadata } of others)
    faults.set(metadata.name, { reason: 'SecondRoot', message: `the root Subnet is already ${root?.metadata.name}` })
  const read = root && readNetwork(root)
  const network = read && 'range' in read ? read : undefined
  if (root && read && !('range' in read)) faults.set(root.metadata.name, read)
  const parts = byAge.filter(({ spec }) => spec.parent !== undefined)
  const validLeases: Lease[] = []
  const taken: Ipv4Range[] = []
  for (const subnet of parts) {
    const range = parseRange(subnet.spec.cidr)
    if (range && isPart(range, network)) taken.push(range)
    const lease = readLease(subnet, range, network)
    if ('reason' in lease) faults.set(subnet.metadata.name, lease)
    else validLeases.push(lease)
  }
  for (const [{ subnet }, older] of overlaps(validLeases)) {
    const message = `${subnet.spec.cidr} overlaps ${older.subnet.spec.cidr} of ${older.subnet.metadata.name}, which is older`
    faults.set(subnet.metadata.name, { reason: 'Overlaps', message })
  }
  const leases = validLeases.filter(({ subnet }) => !faults.has(subnet.metadata.name))
  return { root, network, leases, taken, faults }
}

function ageOf({ metadata }: Readonly<Subnet>): string {
  return `${metadata.creationTimestamp} ${metadata.name}`
}

function invalid(message: string): SubnetProblem {
  return { reason: 'Invalid', message }
}

const notARange = (cidr: string) =>
  invalid(`spec.cidr "${cidr}" is not an IPv4 range such as 10.244.0.0/16, without host bits`)

function readNetwork(root: Readonly<Subnet>): Network | SubnetProblem {
  const { cidr, prefixLength } = root.spec
  const range = parseRange(cidr)
  if (range === undefined) return notARange(cidr)
  const least = range.length + MIN_LEASES_BITS
  if (least > MAX_LEASE_LENGTH) return invalid(`${cidr} is too small for a network: the minimum size is /28`)
  const leaseLength = prefixLength ?? Math.max(DEFAULT_LEASE_LENGTH, least)
  if (leaseLength < least || leaseLength > MAX_LEASE_LENGTH)
    return invalid(`spec.prefixLength ${leaseLength} must be between ${least} and ${MAX_LEASE_LENGTH}`)
  const bounds = readBounds(root.spec, range, leaseLength)
  if ('reason' in bounds) return bounds
  const former = (root.status?.ranges ?? []).flatMap((text) => parseRange(text) ?? [])
  const ranges = [range, ...former.filter((other) => !overlap(other, range))]
  return { root, range, ranges, leaseLength, ...bounds, backend: activeBackend(root) }
}

type Bounds = Pick<Network, 'min' | 'max'>

/** As in flannel, the first range is skipped unless `min` includes it. */
function readBounds({ min, max }: Subnet['spec'], range: Ipv4Range, leaseLength: number): Bounds | SubnetProblem {
  const size = 2 ** (32 - leaseLength)
  const last = range.first + sizeOf(range) - size
  const read = (text: string | undefined, otherwise: number): number =>
    text === undefined ? otherwise : (parseAddress(text.replace(/\/.*/s, '')) ?? Number.NaN)
  const bounds = { min: read(min, range.first + size), max: read(max, last) }
  for (const [field, address] of Object.entries(bounds))
    if (!(address >= range.first && address <= last && (address - range.first) % size === 0))
      return invalid(`spec.${field} is not the first address of a /${leaseLength} in ${rangeText(range)}`)
  return bounds.min <= bounds.max ? bounds : invalid('spec.min is higher than spec.max')
}

function readLease(subnet: Readonly<Subnet>, range: Ipv4Range | undefined, network?: Network): Lease | SubnetProblem {
  const { cidr } = subnet.spec
  if (range === undefined) return notARange(cidr)
  if (range.length > MAX_LEASE_LENGTH) return invalid(`${cidr} is too small: the minimum size is /${MAX_LEASE_LENGTH}`)
  if (!isPart(range, network))
    return {
      reason: 'OutsideOfRoot',
      message: `${cidr} is outside ${network?.ranges.map((r) => rangeText(r)).join()}`,
    }
  return { subnet, range }
}

function isPart(range: Ipv4Range, network: Network | undefined): boolean {
  return network === undefined || network.ranges.some((whole) => contains(whole, range))
}

/** Returns pairs of a lease and an older lease that it overlaps. `leases` must be sorted by age. */
function overlaps(leases: readonly Lease[]): [Lease, Lease][] {
  const age = new Map(leases.map((lease, at) => [lease, at]))
  const found: [Lease, Lease][] = []
  let open: Lease | undefined
  for (const lease of leases.toSorted((a, b) => a.range.first - b.range.first || a.range.length - b.range.length)) {
    if (open === undefined || !overlap(open.range, lease.range)) {
      open = lease
      continue
    }
    const isNewer = Number(age.get(lease)) > Number(age.get(open))
    found.push(isNewer ? [lease, open] : [open, lease])
    if (!isNewer) open = lease
  }
  return found
}

/** `count` consecutive free ranges, starting at `first`. */
export interface FreeBlock {
  readonly first: number
  readonly count: number
}

/** The ranges that can still be leased, in ascending order. */
export function freeBlocks({ min, max, leaseLength }: Network, taken: readonly Ipv4Range[]): FreeBlock[] {
  const size = 2 ** (32 - leaseLength)
  const end = max + size
  const runs: FreeBlock[] = []
  let from = min
  const add = (until: number): void => {
    const count = Math.floor((Math.min(until, end) - from) / size)
    if (count > 0) runs.push({ first: from, count })
  }
  for (const range of taken.toSorted((a, b) => a.first - b.first)) {
    add(range.first)
    from = Math.max(from, Math.ceil((range.first + sizeOf(range)) / size) * size)
  }
  add(end)
  return runs
}

/** The machine's own address in its range, which is the default gateway of its containers. */
export function gatewayOf({ first }: Ipv4Range): string {
  return addressText(first + 1)
}
