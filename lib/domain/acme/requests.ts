/** Derives the certificates that the fleet needs from its Ingresses. Pure. */

import { usesCertManager } from '../ingress/acme.ts'
import { ANY_HOST, wildcardOf } from '../ingress/claims.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../ingress/class.ts'
import { planIngresses, type Route } from '../ingress/plan.ts'
import { findZone, isOrderable, readZones } from './zones.ts'

/** One certificate, for all Ingresses of a namespace that name the same Secret. */
export interface Request {
  readonly namespace: string
  readonly name: string
  /** Sorted. */
  readonly hosts: readonly string[]
  /** Names, sorted. */
  readonly ingresses: readonly string[]
  /** The machines that serve the Ingresses. */
  readonly addresses: readonly string[]
}

/** Returns the requests by `namespace/secretName`. Hosts that no rule or default backend serves are left out. */
export function planRequests(
  ingresses: readonly Readonly<Ingress>[],
  classes: readonly Readonly<IngressClass>[],
): Map<string, Request> {
  const ofCertManager = new Set(
    ingresses
      .filter(usesCertManager)
      .flatMap(({ metadata, spec }) =>
        (spec?.tls ?? []).map(({ secretName }) => `${metadata.namespace}/${secretName}`),
      ),
  )
  const zones = readZones(classes.find(({ metadata }) => metadata.name === CLASS_NAME)?.metadata)
  const requests = new Map<string, Request>()
  for (const { ingress, tls, routes } of planIngresses(ingresses, classes).verdicts.values())
    for (const { namespace, secretName: name, hosts } of tls) {
      const key = `${namespace}/${name}`
      // The plan has replaced a wildcard with the hosts of the rules that it matches.
      const wildcards = (ingress.spec?.tls ?? [])
        .flatMap((entry) => (entry.secretName === name ? (entry.hosts ?? []) : []))
        .filter((host) => findZone(zones, host) !== undefined)
      const orderable = hosts
        .filter((host) => isOrderable(zones, host) && isRouted(host, routes))
        .map((host) => wildcards.find((wildcard) => wildcard === wildcardOf(host)) ?? host)
      if (!name || orderable.length === 0 || ofCertManager.has(key)) continue
      const addresses = (ingress.status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? [])
      const known = requests.get(key)
      requests.set(key, {
        namespace,
        name,
        // CAs reject a host that a wildcard of the same order covers.
        hosts: union(known?.hosts, orderable).filter((host, _, all) => !all.includes(wildcardOf(host) ?? '')),
        ingresses: union(known?.ingresses, [ingress.metadata.name]),
        addresses: union(known?.addresses, addresses),
      })
    }
  return requests
}

export function isRouted(host: string, routes: readonly Route[]): boolean {
  return routes.some((route) => [host, wildcardOf(host), ANY_HOST].includes(route.host))
}

function union(known: readonly string[] = [], more: readonly string[]): string[] {
  return [...new Set([...known, ...more])].toSorted()
}
