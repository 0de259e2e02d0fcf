/** The Service IP range. It is chosen when a fleet is created, and published on the Service `default/kubernetes`. */

import { SERVICE_CIDR_ANNOTATION } from '../keys/network.ts'
import {
  addressText,
  contains,
  type Ipv4Range,
  overlap,
  parseAddress,
  parseEnclosingRange,
  rangeText,
} from './ipv4-range.ts'

export interface ServiceRange {
  readonly cidr: string
  readonly range: Ipv4Range
  /** The cluster IP of the Service `kubernetes`. */
  readonly apiAddress: string
  /** The cluster IP of the Service `kube-dns`. */
  readonly dnsAddress: string
}

/** The reason of NetworkReady on a machine that uses a part of the range. The condition stays True. */
export const SERVICE_RANGE_OVERLAP = 'ServiceRangeOverlap'

export const FIRST_NODE_PORT = 30_000
export const LAST_NODE_PORT = 32_767

/** Unspecified, loopback, link-local, multicast and reserved addresses. */
export const SPECIAL_RANGES: readonly Ipv4Range[] = [
  { first: 0, length: 8 },
  { first: 127 * 2 ** 24, length: 8 },
  { first: (169 * 256 + 254) * 2 ** 16, length: 16 },
  { first: 224 * 2 ** 24, length: 3 },
]

/** The largest range that kube-apiserver accepts, and the smallest that contains the DNS address. */
const PREFIX_LENGTH = { min: 12, max: 26 }
const OFFSETS = { api: 1, dns: 53 }

/** The range of every fleet that was created by 0.2.0 or earlier. */
export const DEFAULT_SERVICE_RANGE: ServiceRange = parseServiceRange('10.96.0.0/16')

/** Throws unless the text is a usable range. */
export function parseServiceRange(text: string): ServiceRange {
  const range = parseEnclosingRange(text.trim())
  if (range === undefined) throw new Error(`"${text}" is not an IPv4 range such as 172.30.0.0/16`)
  const cidr = rangeText(range)
  if (cidr !== text.trim()) throw new Error(`${text} has host bits set; did you mean ${cidr}?`)
  if (range.length < PREFIX_LENGTH.min || range.length > PREFIX_LENGTH.max)
    throw new Error(`the prefix length of ${cidr} must be between ${PREFIX_LENGTH.min} and ${PREFIX_LENGTH.max}`)
  if (SPECIAL_RANGES.some((special) => overlap(special, range)))
    throw new Error(`${cidr} is a loopback, link-local, multicast or reserved range; use one such as 172.30.0.0/16`)
  const at = (offset: number) => addressText(range.first + offset)
  return { cidr, range, apiAddress: at(OFFSETS.api), dnsAddress: at(OFFSETS.dns) }
}

interface Annotated {
  readonly metadata: { readonly annotations?: Readonly<Record<string, string>> | undefined }
  readonly spec: { readonly clusterIP?: string | undefined }
}

/** The range that the Service `kubernetes` publishes. Undefined if it is missing, or was edited and not yet repaired. */
export function publishedServiceRange(service: Annotated | undefined): ServiceRange | undefined {
  try {
    const found = parseServiceRange(
      service?.metadata.annotations?.[SERVICE_CIDR_ANNOTATION] ?? DEFAULT_SERVICE_RANGE.cidr,
    )
    return found.apiAddress === service?.spec.clusterIP ? found : undefined
  } catch {
    return undefined
  }
}

export function isInServiceRange({ range }: ServiceRange, address: string): boolean {
  const first = parseAddress(address)
  return first !== undefined && contains(range, { first, length: 32 })
}

/** The only Service, as `namespace/name`, that may have this address; undefined if the address is not reserved. */
export function reservedFor({ apiAddress, dnsAddress }: ServiceRange, address: string): string | undefined {
  if (address === apiAddress) return 'default/kubernetes'
  return address === dnsAddress ? 'kube-system/kube-dns' : undefined
}
