/** The name and range of a root Subnet that the user has not specified. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { type Ipv4Range, overlap, parseRange, rangeText } from '../../../crds/subnet/ipv4-range.ts'

export const ROOT_NAME = 'flannel'
const DEFAULT_SECOND_OCTET = 244

/** Returns flannel's default range, or the next one that overlaps neither a machine's networks nor the Service range. */
export function choosePodRange(machines: readonly Readonly<Machine>[], serviceRange: Ipv4Range | undefined): string {
  const networks = machines.flatMap(({ status }) => status?.networks ?? [])
  const used = networks.flatMap((text) => parseRange(text) ?? []).concat(serviceRange ?? [])
  for (let step = 0; step < 256; step++) {
    const range = { first: (10 * 256 + ((DEFAULT_SECOND_OCTET + step) % 256)) * 2 ** 16, length: 16 }
    if (!used.some((other) => overlap(range, other))) return rangeText(range)
  }
  throw new Error('every range from 10.0.0.0/16 to 10.255.0.0/16 is in use on some machine: create a Subnet')
}
