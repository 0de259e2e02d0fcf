/** Addresses that a Service must not route to or intercept, because they mean something different on every machine. */
import { BlockList, isIP } from 'node:net'
import type { Violation } from '../kind/kind.ts'

const SPECIAL = [
  ['may not be unspecified (0.0.0.0/8, ::)', '0.0.0.0/8', '::/128'],
  ['may not be in the loopback range (127.0.0.0/8, ::1/128)', '127.0.0.0/8', '::1/128'],
  ['may not be in the link-local range (169.254.0.0/16, fe80::/10)', '169.254.0.0/16', 'fe80::/10'],
  ['may not be in the link-local multicast range (224.0.0.0/24, ff02::/16)', '224.0.0.0/24', 'ff02::/16'],
].map(([message = '', ...ranges]) => {
  const list = new BlockList()
  for (const [address = '', length] of ranges.map((range) => range.split('/')))
    list.addSubnet(address, Number(length), familyOf(address))
  return { message, list }
})

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4'
}

/** Why the address cannot be an endpoint or an external IP; undefined if it can, or if it is not an IP address. */
export function checkSpecialAddress(address: string): string | undefined {
  return isIP(address) ? SPECIAL.find(({ list }) => list.check(address, familyOf(address)))?.message : undefined
}

export interface AddressField {
  readonly path: Violation['path']
  readonly value: string
}

/** Rejects special addresses, except those that the stored object already has, so that it stays updatable. */
export function checkSpecialAddresses<T>(
  addressesOf: (object: T) => readonly AddressField[],
  object: T,
  previous: T | undefined,
): Violation[] {
  const stored = new Set(previous === undefined ? [] : addressesOf(previous).map(({ value }) => value))
  return addressesOf(object).flatMap(({ path, value }) => {
    const message = stored.has(value) ? undefined : checkSpecialAddress(value)
    return message === undefined ? [] : [{ path, value, message }]
  })
}
