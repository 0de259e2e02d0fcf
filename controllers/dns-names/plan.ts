/** Decides the next update of a DNSName's records, and what to report once none is left. Pure. */
import type { DNSName, DNSNameReason } from '../../crds/dns/dns-name.ts'
import { DNS_ADDRESS_LISTS, hasAgentFeature } from '../../crds/machine/agent-features.ts'
import { listAddresses } from '../../crds/machine/public-address.ts'
import type { Update } from '../../lib/domain/dns/provider.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { chooseAddresses, type Fleet, isPublishable, readProxyState } from './addresses.ts'
import { type Records, sortedValues } from './records.ts'
import { planUpdate } from './update.ts'

export interface Observed {
  readonly name: Readonly<DNSName>
  readonly ownerID: string
  readonly records: Records
  readonly fleet: Fleet
}

export interface Outcome {
  readonly reason: DNSNameReason
  readonly message: string
  /** The A records that the fleet maintains. */
  readonly addresses: readonly string[]
  readonly otherOwnerID?: string | undefined
}

export interface Plan extends Outcome {
  /** After applying it, read the records back and plan again. */
  readonly update?: Update | undefined
}

const MAX_NAMED = 5

export function plan(observed: Observed): Plan {
  const { metadata, spec, status } = observed.name
  const planned = planRecords(observed)
  if (!spec.dryRun) return planned
  // A takeover that is only checked leaves the name with its owner.
  const unchanged = { ...planned, update: undefined, otherOwnerID: planned.otherOwnerID ?? status?.otherOwnerID }
  if (planned.reason !== 'Published') return unchanged
  const message = `the name was only checked; to maintain it, run "flotilla ingress dns add '${metadata.name}'"`
  return { ...unchanged, reason: 'DryRun', message }
}

function planRecords(observed: Observed): Plan {
  const { name, ownerID, records, fleet } = observed
  const otherOwnerID = findOtherOwner(observed)
  if (otherOwnerID !== undefined) {
    const remedy = `if that fleet no longer runs, run "flotilla ingress dns add '${name.metadata.name}' --take-over"`
    const message = `the name belongs to another fleet, or to the one that this fleet was restored from; ${remedy}`
    return { reason: 'OwnedByAnotherFleet', message, addresses: [], otherOwnerID }
  }

  const recorded = name.status?.addresses ?? []
  const known = new Set([...recorded, ...records.addressLists.flat(), ...fleet.machines.flatMap(listAddresses)])
  const published = sortedValues(records.a).filter((address) => known.has(address))
  const isClaimed = records.owners.includes(ownerID) || recorded.length > 0
  const addresses = isClaimed ? published : []
  const conflict = describeForeignRecords(records, published)
  // A foreign address that appears later must not keep a dead machine published.
  if (conflict && (!isClaimed || records.cname.length > 0)) return { ...conflict, addresses }

  const wanted = chooseAddresses(name, published, fleet).addresses
  if (wanted.length === 0) return { ...describeNoAddress(observed), addresses }
  const mayLegacyLead = fleet.machines.some((machine) => !hasAgentFeature(machine, DNS_ADDRESS_LISTS))
  const { metadata, spec } = name
  const goal = {
    host: metadata.name,
    ownerID,
    ttlSeconds: spec.ttlSeconds,
    isClaimed,
    published,
    wanted,
    mayLegacyLead,
  }
  const update = planUpdate(goal, records)
  return { ...(conflict ?? describePublished(observed, published)), addresses, update }
}

/** The last known owner counts even after it has released the name, so that a rehearsal never inherits it. */
function findOtherOwner({ name: { spec, status }, ownerID, records }: Observed): string | undefined {
  const lastKnown = status?.otherOwnerID === undefined ? [] : [status.otherOwnerID]
  const others = records.owners.length > 0 ? without(records.owners, [ownerID]) : lastKnown
  return others.some((id) => id === spec.takeOverFrom) ? undefined : others[0]
}

type Description = Pick<Outcome, 'reason' | 'message'>

function describeForeignRecords({ a, aaaa, cname }: Records, own: readonly string[]): Description | undefined {
  const addresses = without(sortedValues(a), own)
  const foreign = [
    ...addresses.map((value) => `A ${value}`),
    ...aaaa.map((value) => `AAAA ${value}`),
    ...cname.map((value) => `CNAME ${value}`),
  ]
  if (foreign.length === 0) return undefined
  const problem = `the name has records that are not this fleet's: ${abbreviateList(foreign, MAX_NAMED)}`
  const alternative = addresses.length > 0 ? `, or declare a machine's address with ${SET_ADDRESS}` : ''
  return { reason: 'ForeignRecords', message: `${problem}; delete them at the DNS provider${alternative}` }
}

const SET_ADDRESS = '"flotilla ingress dns set-address MACHINE ADDRESS"'

function describeNoAddress(observed: Observed): Description {
  const omitted = describePrivateMachines(observed)
  if (omitted === '')
    return { reason: 'NoHealthyProxy', message: 'no machine has a healthy proxy, so the records are left unchanged' }
  const remedy = `run ${SET_ADDRESS}, or pass --private if the zone is internal`
  const message = `no healthy proxy has a public address; these have only private ones: ${omitted}; ${remedy}`
  return { reason: 'NoPublicAddress', message }
}

function describePublished(observed: Observed, addresses: readonly string[]): Description {
  const omitted = describePrivateMachines(observed)
  const note = omitted === '' ? '' : `; left out for lack of a public address: ${omitted}`
  return { reason: 'Published', message: `the name points to ${abbreviateList(addresses, MAX_NAMED)}${note}` }
}

function describePrivateMachines({ name, fleet }: Observed): string {
  const omitted = fleet.machines
    .map(readProxyState)
    .filter((proxy) => proxy.health !== 'excluded' && proxy.address !== undefined && !isPublishable(name, proxy))
    .map(({ machine, address }) => `${machine} (${address})`)
  return abbreviateList(omitted.sort(), MAX_NAMED)
}

function without(values: readonly string[], excluded: readonly string[]): string[] {
  return values.filter((value) => !excluded.includes(value))
}
