/**
 * The records of a maintained name. TXT records mark its owner and each address that the owner has published, so that
 * the address is recognized even after its machine, or the whole fleet, is gone.
 */
import type { DnsRecord, ListedRecord, Provider } from '../../lib/domain/dns/provider.ts'

const OWNER_PREFIX = 'flotilla-owner='
/** Releases up to 0.5.0 write one address after it. They take a list for an outdated address, and delete it. */
const ADDRESS_PREFIX = 'flotilla-address='

export interface Records {
  readonly a: readonly ListedRecord[]
  readonly aaaa: readonly string[]
  readonly cname: readonly string[]
  /** More than one if two fleets claim the name at once, or a takeover was interrupted. */
  readonly owners: readonly string[]
  /** The marked addresses, by TXT record. */
  readonly addressLists: readonly (readonly string[])[]
}

/** A name of their own, because TXT records at the host name would share their TTL with others, such as SPF. */
function markerName(host: string): string {
  return host.startsWith('*.') ? `_flotilla-wildcard.${host.slice(2)}` : `_flotilla.${host}`
}

export function addressRecord(host: string, address: string): DnsRecord {
  return { name: host, type: 'A', value: address }
}

export function ownerMarkers(host: string, owners: readonly string[]): DnsRecord[] {
  return owners.map((id) => ({ name: markerName(host), type: 'TXT', value: OWNER_PREFIX + id }))
}

export function addressMarkers(host: string, lists: Records['addressLists']): DnsRecord[] {
  return lists.map((list) => ({ name: markerName(host), type: 'TXT', value: ADDRESS_PREFIX + list.join(',') }))
}

export async function readRecords(provider: Provider, host: string): Promise<Records> {
  const [a, aaaa, cname, markers] = await Promise.all([
    provider.list(host, 'A'),
    provider.list(host, 'AAAA').then(sortedValues),
    provider.list(host, 'CNAME').then(sortedValues),
    provider.list(markerName(host), 'TXT').then(sortedValues),
  ])
  const withPrefix = (prefix: string): string[] =>
    markers.filter((value) => value.startsWith(prefix)).map((value) => value.slice(prefix.length))
  const addressLists = withPrefix(ADDRESS_PREFIX).map((list) => list.split(','))
  return { a, aaaa, cname, owners: withPrefix(OWNER_PREFIX), addressLists }
}

export function sortedValues(records: readonly ListedRecord[]): string[] {
  return records.map(({ value }) => value).sort()
}
