/**
 * Records since when an Ingress has asked for each of its hosts. The API server maintains the record in an annotation
 * and discards what clients write there. An Ingress's own age cannot decide who owns a host, because an old Ingress can
 * be edited to name any host. Pure.
 */

import { HostClaimsJson } from '../../../crds/keys/json/guards.ts'
import type { Ingress } from './class.ts'

/** The host of rules that name none. */
export const ANY_HOST = ''
/** Claimed by an Ingress with a default backend, for the requests that match no rule of any Ingress. */
export const UNMATCHED = '(default)'

/** The wildcard that matches `host`. As in Kubernetes, it stands for exactly one label. */
export function wildcardOf(host: string): string | undefined {
  const dot = host.indexOf('.')
  return dot < 0 || host.startsWith('*') ? undefined : `*${host.slice(dot)}`
}

export function ruleHostsOf({ spec }: Ingress): string[] {
  return [...new Set((spec?.rules ?? []).map(({ host }) => host ?? ANY_HOST))]
}

/**
 * The hosts for which a TLS entry provides the certificate. A wildcard stands for the rules that it matches, so that
 * several namespaces can use copies of one wildcard certificate.
 */
export function tlsHostsOf(ingress: Ingress, listed: readonly string[] = []): string[] {
  const ruleHosts = ruleHostsOf(ingress)
  if (listed.length === 0) return ruleHosts.length > 0 ? ruleHosts : [ANY_HOST]
  const expand = (host: string) => {
    const matched = ruleHosts.filter((each) => each === host || wildcardOf(each) === host)
    return matched.length > 0 ? matched : [host]
  }
  return [...new Set(listed.flatMap(expand))]
}

export function claimedHostsOf(ingress: Ingress): string[] {
  const { tls = [], defaultBackend } = ingress.spec ?? {}
  const ofTls = tls.flatMap(({ hosts }) => tlsHostsOf(ingress, hosts))
  return [...new Set([...ruleHostsOf(ingress), ...ofTls, ...(defaultBackend ? [UNMATCHED] : [])])]
}

/** The time of each claim, by host. */
export function readClaims(ingress: Pick<Ingress, 'metadata'>): Map<string, string> {
  const byTime = Object.entries(HostClaimsJson.read(ingress) ?? {})
  return new Map(byTime.flatMap(([time, hosts]) => hosts.map((host) => [host, time] as const)))
}

/** The annotation's value: hosts keep the time that they have in `previous`, and new ones get `now`. */
export function writeClaims(ingress: Ingress, previous: Pick<Ingress, 'metadata'> | undefined, now: Date): string {
  const known = previous && readClaims(previous)
  const byTime = new Map<string, string[]>()
  for (const host of claimedHostsOf(ingress).sort()) {
    const time = known?.get(host) ?? now.toISOString()
    const hosts = byTime.get(time) ?? []
    hosts.push(host)
    byTime.set(time, hosts)
  }
  return JSON.stringify(Object.fromEntries(byTime))
}
