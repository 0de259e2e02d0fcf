/**
 * This machine's subnet lease, compatible with flannel's. A lease is a Subnet named after its range, so creating it
 * acquires the range. It is renewed while the machine runs, and reacquired after an absence if still free.
 */

import { isDeepStrictEqual } from 'node:util'
import { Machine } from '../../crds/machine/machine.ts'
import { type Ipv4Range, parseRange, rangeText } from '../../crds/subnet/ipv4-range.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import {
  freeBlocks,
  type Lease,
  type Network,
  readSubnets,
  type SubnetAnalysis,
} from '../../lib/domain/network/subnet-network.ts'

export interface LeaseDeps {
  readonly client: Pick<ApiClient, 'create' | 'delete' | 'get' | 'list' | 'patch'>
  readonly machineName: string
  readonly now: () => Date
  /** Returns a random integer n with 0 ≤ n < `count`. */
  readonly randomInt: (count: number) => number
}

/** The tunnel endpoint that the lease publishes. */
export type TunnelEndpoint = Pick<Subnet['spec'], 'publicIP' | 'privateIP' | 'vtepMAC' | 'wireguard'>

/** flannel's defaults. */
export const LEASE_MS = 24 * 3_600_000
const RENEW_BEFORE_MS = 3_600_000
const MAX_ATTEMPTS = 10
/** The number of free ranges to pick from at random, so that machines that join together rarely collide. */
const CANDIDATE_RANGES = 100

/** The machine's valid lease. Prefers `before`, the range that it has used so far. */
export function leaseOf(read: SubnetAnalysis, machineName: string, before: string | undefined): Lease | undefined {
  const own = read.leases.filter(({ subnet }) => subnet.spec.machineName === machineName)
  return own.find(({ subnet }) => subnet.spec.cidr === before) ?? own.find(isReserved) ?? own[0]
}

const isReserved = ({ subnet }: Lease) => subnet.spec.reservation === true

/** Resolves with the lease's name; the object arrives through the watch. Rejects if no range is free. */
export async function acquireLease(
  deps: LeaseDeps,
  ends: TunnelEndpoint,
  before: string | undefined,
  signal: AbortSignal,
): Promise<string> {
  const { client, machineName } = deps
  const { metadata } = await client.get(Machine, machineName, { signal })
  // Removed with the machine.
  const owner = { apiVersion: Machine.apiVersion, kind: Machine.kind, name: machineName, uid: metadata.uid ?? '' }
  const lost: Ipv4Range[] = []
  for (let tries = 0; tries < MAX_ATTEMPTS; tries++) {
    const { items } = await client.list(Subnet, { signal })
    const read = readSubnets(items)
    const mine = leaseOf(read, machineName, before)
    if (mine) return mine.subnet.metadata.name
    if (read.network === undefined) throw new Error('cannot lease a range: the root Subnet is missing or invalid')
    await releaseLeases(deps, items, signal) // none of them can be used
    const range = chooseRange(read.network, [...read.taken, ...lost], before, deps.randomInt)
    const name = rangeText(range, '-')
    const spec = { cidr: rangeText(range), parent: read.network.root.metadata.name, machineName, ...ends }
    const backend = { type: read.network.backend.type }
    try {
      await client.create(
        Subnet,
        { metadata: { name, ownerReferences: [owner] }, spec: { ...spec, backend } },
        { signal },
      )
      return name
    } catch (error) {
      if (!isApiError(error, 409)) throw error
      lost.push(range)
    }
  }
  throw new Error(`cannot lease a range: other machines took the chosen range ${MAX_ATTEMPTS} times in a row`)
}

/** The previous range if it is free, otherwise a random one of the first free ranges. */
function chooseRange(
  network: Network,
  taken: readonly Ipv4Range[],
  before: string | undefined,
  randomInt: LeaseDeps['randomInt'],
): Ipv4Range {
  const { leaseLength: length, range, root } = network
  const size = 2 ** (32 - length)
  const runs = freeBlocks(network, taken)
  const last = parseRange(before ?? '')
  if (last?.length === length && runs.some(({ first, count }) => isIn(last.first, first, count * size))) return last
  const free = runs.reduce((sum, { count }) => sum + count, 0)
  if (free === 0) throw new Error(`no /${length} is free in ${rangeText(range)} of ${root.metadata.name}`)
  let at = randomInt(Math.min(CANDIDATE_RANGES, free))
  for (const { first, count } of runs) {
    if (at < count) return { first: first + at * size, length }
    at -= count
  }
  throw new Error('unreachable: the runs are shorter than their sum')
}

const isIn = (address: number, first: number, size: number) => address >= first && address < first + size

/** Deletes the leases that this machine acquired. Those created by users are kept. */
export async function releaseLeases(
  { client, machineName }: Pick<LeaseDeps, 'client' | 'machineName'>,
  subnets: readonly Readonly<Subnet>[],
  signal: AbortSignal,
): Promise<void> {
  for (const { metadata, spec } of subnets) {
    const isTaken = spec.parent !== undefined && !spec.reservation && metadata.ownerReferences !== undefined
    if (spec.machineName !== machineName || !isTaken) continue
    const incarnation = metadata.uid === undefined ? {} : { uid: metadata.uid }
    await client.delete(Subnet, metadata.name, { ...incarnation, signal }).catch(ignoreApiError(404, 409))
  }
}

/** The parts of the lease that its machine maintains. Undefined values are removed. */
export interface LeaseReport {
  readonly spec: TunnelEndpoint & Pick<Subnet['spec'], 'backend'>
  readonly annotations: Readonly<Record<string, string | undefined>>
  readonly status: Pick<NonNullable<Subnet['status']>, 'wireguard'>
}

/** Updates the lease, and renews it when due. */
export async function publishLease(
  { client, now }: Pick<LeaseDeps, 'client' | 'now'>,
  lease: Lease,
  report: LeaseReport,
  signal: AbortSignal,
): Promise<void> {
  const { metadata: stored, spec: storedSpec, status: storedStatus } = lease.subnet
  // If another machine has taken the range, its lease has the same name; the version guards against that.
  const metadata = { resourceVersion: stored.resourceVersion }
  const spec = changedFields(report.spec, { ...storedSpec, backend: { type: storedSpec.backend?.type } })
  const annotations = changedFields(report.annotations, stored.annotations)
  if (spec || annotations) {
    const body = { metadata: { ...metadata, ...(annotations && { annotations }) }, ...(spec && { spec }) }
    const patched = await client.patch(Subnet, stored.name, { type: 'merge', body, signal })
    // The change triggers another round. An older server may have dropped it, and the lease must still be renewed.
    if (patched.metadata.resourceVersion !== stored.resourceVersion) return
  }
  const status = { ...statusChange(lease, now()), ...changedFields(report.status, storedStatus) }
  if (Object.keys(status).length > 0)
    await client.patch(Subnet, stored.name, {
      type: 'merge',
      subresource: 'status',
      body: { metadata, status },
      signal,
    })
}

/** A merge patch; undefined if nothing differs. */
function changedFields(wanted: object, stored: Readonly<Record<string, unknown>> = {}): object | undefined {
  const changed = Object.entries(wanted).filter(([field, value]) => !isDeepStrictEqual(value, stored[field]))
  return changed.length > 0 ? Object.fromEntries(changed.map(([field, value]) => [field, value ?? null])) : undefined
}

/** The patch for the lease's status, once the machine has programmed it. */
export function statusChange({ subnet }: Lease, now: Date): Partial<NonNullable<Subnet['status']>> | undefined {
  const { metadata, spec, status } = subnet
  const isHeld = status?.programmedGeneration === metadata.generation
  const isDue = !spec.reservation && !(Date.parse(status?.expiry ?? '') - now.getTime() > RENEW_BEFORE_MS)
  if (isHeld && !isDue) return undefined
  const programmedGeneration = metadata.generation === undefined ? {} : { programmedGeneration: metadata.generation }
  return { ...programmedGeneration, ...(isDue && { expiry: new Date(now.getTime() + LEASE_MS).toISOString() }) }
}
