/** An IPv4 range in numeric form. Objects write it as `10.1.5.0/24`, and flannel's keys as `10.1.5.0-24`. */
export interface Ipv4Range {
  /** The first address. */
  readonly first: number
  /** The prefix length. */
  readonly length: number
}

type Separator = '/' | '-'

const DOT = 46
const ZERO = 48
const OCTET = '(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)'
const ADDRESS = new RegExp(`^${OCTET}(?:\\.${OCTET}){3}$`)
const RANGE = new RegExp(`^(${OCTET}(?:\\.${OCTET}){3})([/-])(3[0-2]|[12]?\\d)$`)

/** Returns undefined if the text is not an IPv4 address. */
export function parseAddress(text: string): number | undefined {
  return ADDRESS.test(text) ? numberOf(text) : undefined
}

function numberOf(address: string): number {
  let [number, octet] = [0, 0]
  for (let at = 0; at < address.length; at++) {
    const code = address.charCodeAt(at)
    if (code !== DOT) octet = octet * 10 + code - ZERO
    else [number, octet] = [number * 256 + octet, 0]
  }
  return number * 256 + octet
}

export function addressText(address: number): string {
  return `${address >>> 24}.${(address >>> 16) & 255}.${(address >>> 8) & 255}.${address & 255}`
}

/** Parses CIDR notation and clears the host bits. Returns undefined for invalid input. */
export function parseEnclosingRange(text: string, separator: Separator = '/'): Ipv4Range | undefined {
  const range = parseExactly(text, separator)
  return range && { ...range, first: range.first - (range.first % sizeOf(range)) }
}

/** Like `parseEnclosingRange`, but rejects set host bits, so that each range has exactly one spelling. */
export function parseRange(text: string, separator: Separator = '/'): Ipv4Range | undefined {
  const range = parseExactly(text, separator)
  return range && range.first % sizeOf(range) === 0 ? range : undefined
}

function parseExactly(text: string, separator: Separator): Ipv4Range | undefined {
  const [, address, found, length] = RANGE.exec(text) ?? []
  return address === undefined || found !== separator ? undefined : { first: numberOf(address), length: Number(length) }
}

export function rangeText({ first, length }: Ipv4Range, separator: Separator = '/'): string {
  return `${addressText(first)}${separator}${length}`
}

/** The number of addresses. */
export function sizeOf({ length }: Ipv4Range): number {
  return 2 ** (32 - length)
}

export function contains(outer: Ipv4Range, { first, length }: Ipv4Range): boolean {
  return length >= outer.length && first >= outer.first && first < outer.first + sizeOf(outer)
}

export function overlap(one: Ipv4Range, other: Ipv4Range): boolean {
  return contains(one, other) || contains(other, one)
}

/** Private, carrier-grade NAT (which VPNs use), loopback and link-local addresses. */
const NOT_PUBLIC = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16']

/** False also if the text is not an IPv4 address. */
export function isPublicAddress(address: string): boolean {
  const first = parseAddress(address)
  const ranges = NOT_PUBLIC.flatMap((text) => parseRange(text) ?? [])
  return first !== undefined && !ranges.some((range) => contains(range, { first, length: 32 }))
}
