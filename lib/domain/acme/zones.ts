/** The DNS zones in which certificates are validated with DNS-01. Pure. */
import { isIPv6 } from 'node:net'
import { AcmeZonesJson } from '../../../crds/keys/json/acme.ts'
import type { ValueOf } from '../../../crds/keys/json/key.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'
import { supportsHttpChallenge } from '../ingress/acme.ts'

export type Zone = ValueOf<typeof AcmeZonesJson>[number]

/** Ignores an annotation that was edited into something invalid. */
export function readZones(metadata: Pick<Metadata, 'annotations'> = {}): Zone[] {
  return AcmeZonesJson.read({ metadata }) ?? []
}

export const isInDomain = (name: string, domain: string): boolean => `.${name}`.endsWith(`.${domain}`)

export const challengeName = (host: string): string => `_acme-challenge.${host.replace('*.', '')}`

/** The most specific zone that contains the name. NS records can make a host's challenge name a zone of its own. */
export function findZone(zones: readonly Zone[], name: string): Zone | undefined {
  return zones
    .filter((zone) => isInDomain(challengeName(name), zone.name))
    .toSorted((a, b) => b.name.length - a.name.length)[0]
}

export function isOrderable(zones: readonly Zone[], host: string): boolean {
  return supportsHttpChallenge(host) || findZone(zones, host) !== undefined
}

/** Returns why the namespace may not order for the names, or undefined if it may. */
export function checkNamespace(
  zones: readonly Zone[],
  namespace: string,
  names: readonly string[],
): string | undefined {
  const denied = names
    .map((name) => findZone(zones, name))
    .find((zone) => zone && !zone.namespaces.includes(namespace) && !zone.namespaces.includes('*'))
  if (denied === undefined) return undefined
  return `namespace ${namespace} may not order certificates in the DNS zone ${denied.name}; ask an administrator to add it with "flotilla acme zone set ${denied.name} --namespaces"`
}

/** Parses `host`, `host:port` or `[IPv6]:port`. */
export function parseServer(text: string): { readonly host: string; readonly port: number } {
  const [, host, port = 53] = isIPv6(text) ? ['', text] : (/^([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?$/i.exec(text) ?? [])
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw new Error(`${JSON.stringify(text)} is not a DNS server; specify HOST or HOST:PORT`)
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) }
}
