/** Plans the changes to the pod network's Subnets, sorted by name. Pure. */

import { isDeepStrictEqual } from 'node:util'
import type { Machine } from '../../crds/machine/machine.ts'
import { contains, type Ipv4Range, overlap, parseRange, rangeText } from '../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { findCondition, type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { isIsolated, NETWORK_READY } from '../../lib/domain/machines/network-isolation.ts'
import { describeBackend, readPendingSwitch } from '../../lib/domain/network/backend.ts'
import { choosePodRange } from '../../lib/domain/network/root-subnet.ts'
import {
  freeBlocks,
  type Lease,
  type Network,
  readSubnets,
  type SubnetAnalysis,
  type SubnetProblem,
} from '../../lib/domain/network/subnet-network.ts'
import { readWireguard } from '../../lib/domain/network/wireguard.ts'
import { describeWait, findBlockers, SWITCH_PENDING } from '../../lib/domain/network/wireguard-switch.ts'
import { abbreviateList } from '../../lib/util/text.ts'

export interface Observed {
  readonly subnets: readonly Readonly<Subnet>[]
  readonly machines: readonly Readonly<Machine>[]
  /** A Pod or a Service needs the pod network. */
  readonly isNeeded: boolean
  /** A new pod network avoids it. */
  readonly serviceRange?: Ipv4Range | undefined
  readonly now: Date
}

export type Action =
  | { readonly do: 'create'; readonly cidr: string; readonly reason: string }
  | { readonly do: 'report'; readonly subnet: Readonly<Subnet>; readonly status: Status; readonly reason: string }
  | { readonly do: 'expire'; readonly subnet: Readonly<Subnet>; readonly reason: string }
  | { readonly do: 'switch'; readonly subnet: Readonly<Subnet>; readonly reason: string }
  | { readonly do: 'revoke'; readonly subnet: Readonly<Subnet>; readonly reason: string }

type Status = Partial<NonNullable<Subnet['status']>>

/** Lets an API server that expires leases itself act first. */
const EXPIRY_GRACE_MS = 10_000
/** Lifetime of a lease whose machine was lost before it set an expiry. */
const DEFAULT_LEASE_MS = 24 * 3_600_000

export function plan(observed: Observed): Action[] {
  const { subnets, machines, isNeeded, serviceRange, now } = observed
  const read = readSubnets(subnets)
  if (read.root === undefined && isNeeded)
    return [
      {
        do: 'create',
        cidr: choosePodRange(machines, serviceRange),
        reason: 'a Pod or a Service needs it',
      },
    ]
  const { network, leases } = read
  const keyFaults = network?.backend.type === 'wireguard' ? readWireguard(network, leases).faults : undefined
  const byName = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  return subnets
    .toSorted((one, other) => (one.metadata.name < other.metadata.name ? -1 : 1))
    .flatMap((subnet): Action[] => {
      const reason = whyExpired(subnet, now)
      if (reason !== undefined) return [{ do: 'expire', subnet, reason }]
      // A reservation outlives its machine, but must not keep admitting the machine's key.
      const { machineName, wireguard } = subnet.spec
      if (wireguard && machineName && !byName.has(machineName))
        return [{ do: 'revoke', subnet, reason: 'its machine was removed' }]
      if (subnet === read.root) return planRoot(subnet, read, observed)
      const { name } = subnet.metadata
      const report = reportLease(subnet, read.faults.get(name), keyFaults?.get(name))
      return planStatus(subnet, { ...report, machineState: holderStateOf(subnet, byName) }, now)
    })
}

/** Agents watch all Subnets anyway. Watching all Machines would send each of them every status update. */
export function machineStateOf(machine: Readonly<Pick<Machine, 'status'>>): Status['machineState'] {
  if (findCondition(machine.status?.conditions, 'Ready')?.status === 'Unknown') return 'Lost'
  // Agents abort connections to an isolated machine. An expired lease alone does not show that its workloads failed.
  const hasOnlyLostLease = machine.status?.isolation?.reason === 'MachineLost'
  return isIsolated(machine) && !hasOnlyLostLease ? 'Isolated' : undefined
}

/** Only a reservation outlives its machine. */
function holderStateOf(
  { spec, status }: Readonly<Subnet>,
  machines: ReadonlyMap<string, Readonly<Machine>>,
): Status['machineState'] {
  if (spec.machineName === undefined || status?.programmedGeneration === undefined) return undefined
  const machine = machines.get(spec.machineName)
  if (machine) return machineStateOf(machine)
  return spec.reservation ? 'Removed' : status.machineState
}

/** The root and reservations never expire. */
export function canExpire({ spec }: Readonly<Subnet>): boolean {
  return spec.parent !== undefined && !spec.reservation
}

function whyExpired(subnet: Readonly<Subnet>, now: Date): string | undefined {
  if (!canExpire(subnet)) return undefined
  const { spec, status, metadata } = subnet
  const created = Date.parse(metadata.creationTimestamp ?? '') + DEFAULT_LEASE_MS
  const end = status?.expiry === undefined ? (spec.machineName ? created : Number.NaN) : Date.parse(status.expiry)
  return now.getTime() > end + EXPIRY_GRACE_MS ? 'its lease has expired' : undefined
}

interface SubnetReport extends Omit<Status, 'conditions'> {
  readonly ready: SubnetProblem & { readonly status: 'True' | 'False' }
}

function planStatus(subnet: Readonly<Subnet>, { ready, ...fields }: SubnetReport, now: Date): Action[] {
  const { metadata, status = {} } = subnet
  const about = metadata.generation === undefined ? {} : { observedGeneration: metadata.generation }
  const condition: NewCondition = { type: 'Ready', ...ready, ...about }
  const conditions = setCondition(status.conditions, condition, now)
  const wanted: Status = { ...fields, ...about, conditions }
  const changed = Object.entries(wanted).filter(
    ([field, value]) => !isDeepStrictEqual(value, status[field as keyof Status]),
  )
  return changed.length === 0
    ? []
    : [{ do: 'report', subnet, status: Object.fromEntries(changed), reason: ready.message }]
}

function reportLease(
  { spec, status }: Readonly<Subnet>,
  rangeFault: SubnetProblem | undefined,
  keyFault: SubnetProblem | undefined,
): SubnetReport {
  const isInUse = status?.programmedGeneration !== undefined
  const fault = rangeFault ?? (isInUse || spec.publicIP || spec.wireguard ? keyFault : undefined)
  if (fault) return { ready: { status: 'False', ...fault } }
  if (spec.machineName === undefined) {
    const holder = spec.publicIP
    return { ready: { status: 'True', reason: 'Held', message: holder ? `held by ${holder}` : 'reserved' } }
  }
  return isInUse
    ? { ready: { status: 'True', reason: 'InUse', message: `${spec.machineName} uses it` } }
    : { ready: { status: 'False', reason: 'Unused', message: `${spec.machineName} does not use it yet` } }
}

function planRoot(root: Readonly<Subnet>, analysis: SubnetAnalysis, observed: Observed): Action[] {
  const report = reportRoot(analysis, observed.machines)
  const pending = analysis.network && readPendingSwitch(root)
  if (pending === undefined) return planStatus(root, report, observed.now)
  const blockers = findBlockers(root, pending, observed)
  if (blockers.length === 0) return [{ do: 'switch', subnet: root, reason: 'every machine can use WireGuard' }]
  const message = `still uses ${describeBackend(pending.from)}; ${describeWait(blockers)}`
  return planStatus(root, { ...report, ready: { status: 'False', reason: SWITCH_PENDING, message } }, observed.now)
}

function reportRoot(
  { root, network, leases, taken, faults }: SubnetAnalysis,
  machines: readonly Readonly<Machine>[],
): SubnetReport {
  const fault = faults.get(root?.metadata.name ?? '')
  if (network === undefined) return { ready: { status: 'False', reason: 'Invalid', message: '', ...fault } }
  const free = freeBlocks(network, taken).reduce((sum, { count }) => sum + count, 0)
  const ranges = [network.range, ...formerRanges(network, leases)].map((range) => rangeText(range))
  const why = whyNotEverywhere(machines) ?? whyChanged(network, leases)
  const ready = why ? { status: 'False' as const, ...why } : READY
  return { free, used: leases.length, ranges, ready }
}

const READY = { status: 'True', reason: 'Ready', message: 'machines lease their subnets from this range' } as const

/** The root's previous ranges remain listed until their last lease is gone. */
function formerRanges({ root, range }: Network, leases: readonly Lease[]): Ipv4Range[] {
  const before = (root.status?.ranges ?? []).flatMap((text) => parseRange(text) ?? [])
  const isHeld = (former: Ipv4Range) => leases.some((lease) => contains(former, lease.range))
  return before.filter((former) => !overlap(former, range) && isHeld(former))
}

const MAX_NAMED = 3

/** Machines keep their existing leases, because their containers have addresses in them. */
function whyChanged({ range, leaseLength }: Network, leases: readonly Lease[]): SubnetProblem | undefined {
  const others = leases.filter(
    ({ subnet, range: held }) => subnet.spec.machineName && !subnet.spec.reservation && !matchesRoot(held),
  )
  if (others.length === 0) return undefined
  const what = `/${leaseLength} in ${rangeText(range)}`
  const message = `${named(others.map(({ subnet }) => subnet.metadata.name))} keep their previous ranges; delete them so that their machines lease a ${what}`
  return { reason: 'LeasesOfBefore', message }

  function matchesRoot(held: Ipv4Range): boolean {
    return contains(range, held) && held.length === leaseLength
  }
}

function whyNotEverywhere(machines: readonly Readonly<Machine>[]): SubnetProblem | undefined {
  const outside = machines.flatMap(({ metadata, status }) => {
    const networkCondition = findCondition(status?.conditions, NETWORK_READY)
    return networkCondition?.status === 'False' ? `${metadata.name}: ${networkCondition.message}` : []
  })
  if (outside.length === 0) return undefined
  return { reason: 'NotOnAllMachines', message: named(outside.toSorted()) }
}

function named(all: readonly string[]): string {
  return abbreviateList(all, MAX_NAMED, '; ')
}
