/** Substitutes `$private_ipv4` and related placeholders anywhere in a text. `\$private_ipv4` is kept literally. */

export const PLACEHOLDERS = ['private_ipv4', 'public_ipv4', 'private_ipv6', 'public_ipv6'] as const
export type Addresses = Readonly<Partial<Record<(typeof PLACEHOLDERS)[number], string>>>

/** Documentation addresses (RFC 5737, RFC 3849), for validating a file away from its machine. */
export const EXAMPLE_ADDRESSES: Addresses = {
  private_ipv4: '192.0.2.1',
  public_ipv4: '192.0.2.1',
  private_ipv6: '2001:db8::1',
  public_ipv6: '2001:db8::1',
}

/** A private-use character that stands in for the backslash, which YAML would reject in double quotes. */
const ESCAPE_MARKER = '\ue000'
const ESCAPED = /\\(?=\$(?:private|public)_ipv[46])/g
const PLACEHOLDER = /(\ue000?)\$((?:private|public)_ipv[46])/g

/** Applied before parsing; preserves columns. */
export const protectEscaped = (text: string): string => text.replaceAll(ESCAPED, ESCAPE_MARKER)

/** Calls `onUnknown` for each placeholder without an address. */
export function substituteAddresses(
  text: string,
  addresses: Addresses,
  onUnknown: (name: string, at: number) => void,
): string {
  return text.replaceAll(PLACEHOLDER, (whole, kept: string, name: keyof Addresses, at: number) => {
    if (kept !== '') return whole.slice(ESCAPE_MARKER.length)
    const address = addresses[name]
    if (address === undefined) onUnknown(name, at)
    return address ?? ''
  })
}
