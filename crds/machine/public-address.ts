/** The address at which clients reach a machine's Ingress proxy. Pure. */

import { PUBLIC_ADDRESS } from '../keys/ingress.ts'
import type { ApiObject, Violation } from '../kind/kind.ts'
import { parseAddress } from '../subnet/ipv4-range.ts'

interface AddressFields extends Pick<ApiObject, 'metadata'> {
  readonly status?: { readonly addresses?: readonly { type: string; address: string }[] | undefined } | undefined
}

/** An IPv4 address, whether or not the machine is ready. It may be in a private range; see `isPublicAddress`. */
export function publicAddressOf(machine: AddressFields): string | undefined {
  return listAddresses(machine)[0]
}

/** All IPv4 addresses that are known to belong to the machine, in order of preference. */
export function listAddresses({ metadata, status }: AddressFields): string[] {
  const ofType = (wanted: string): string[] =>
    (status?.addresses ?? []).filter(({ type }) => type === wanted).map(({ address }) => address)
  const candidates = [metadata.annotations?.[PUBLIC_ADDRESS] ?? '', ...ofType('ExternalIP'), ...ofType('InternalIP')]
  return candidates.filter((address) => parseAddress(address) !== undefined)
}

export function checkPublicAddress({ metadata }: ApiObject): Violation[] {
  const address = metadata.annotations?.[PUBLIC_ADDRESS]
  if (address === undefined) return []
  const firstOctet = Number.parseInt(address, 10)
  if (parseAddress(address) !== undefined && firstOctet > 0 && firstOctet < 224) return []
  const message = 'must be a unicast IPv4 address, such as 203.0.113.7'
  return [{ path: ['metadata', 'annotations', PUBLIC_ADDRESS], message }]
}
