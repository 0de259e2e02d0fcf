/** The interface of the DNS providers, which serve ACME challenges and the A records of the fleet's proxies. */

export type RecordType = 'A' | 'AAAA' | 'CNAME' | 'TXT'

export interface DnsRecord {
  /** In lowercase, without a trailing dot. */
  readonly name: string
  readonly type: 'A' | 'TXT'
  /** An address, or unquoted text of at most 255 bytes. */
  readonly value: string
}

export interface ListedRecord {
  readonly value: string
  /** Undefined if it cannot be set, as for a record that Cloudflare proxies. */
  readonly ttlSeconds: number | undefined
}

export interface Update {
  /** Adding an existing record sets its TTL. */
  readonly add?: readonly DnsRecord[]
  readonly remove?: readonly DnsRecord[]
  readonly ttlSeconds?: number
}

export interface ProviderAddress {
  /** The zone, or any name in it. */
  readonly name: string
  /** The `host:port` that accepts updates, or the URL of Cloudflare's API. */
  readonly server: string
}

/** Reads and updates the records of one zone. */
export interface Provider {
  readonly zone: string
  /** The authoritative servers, as `host` or `host:port`. */
  readonly nameservers: readonly string[]
  /** The records of exactly this name, without those of a wildcard or a CNAME's target. A failure is never empty. */
  list(name: string, type: RecordType): Promise<ListedRecord[]>
  /**
   * Idempotent, and keeps other records. It is atomic with RFC 2136; Cloudflare adds and then removes, for one name and
   * type at a time. An addition that replaces a removed record of the same name and type needs no room in the zone.
   */
  update(update: Update): Promise<void>
  /** Rejects if the name is delegated to another zone, or the key may not change its A records. Changes no record. */
  checkAccess(name: string): Promise<void>
}

export const DEFAULT_TTL_SECONDS = 60

/** The provider refuses all requests until `retryAtMs`. */
export class RateLimitError extends Error {
  readonly retryAtMs: number

  constructor(message: string, retryAtMs: number) {
    super(message)
    this.name = 'RateLimitError'
    this.retryAtMs = retryAtMs
  }
}

/** The zone has reached its quota of records. They can still be changed and removed. */
export class ZoneFullError extends Error {
  override readonly name = 'ZoneFullError'
}

export function delegationError(name: string, child: string): Error {
  return new Error(`${name} is delegated to the zone ${child}; specify that zone and its provider`)
}

/** The name and its parents, longest first. A wildcard cannot be a zone. */
export function listPossibleZones(name: string): string[] {
  const labels = name.split('.').filter((label) => label !== '*')
  return labels.map((_, index) => labels.slice(index).join('.'))
}
