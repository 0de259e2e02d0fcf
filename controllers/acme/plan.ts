/** Decides which certificates the fleet needs and when to order each. Pure. */
import { X509Certificate } from 'node:crypto'
import type { Settings } from '../../lib/acme/settings.ts'
import { findZone, isOrderable, readZones } from '../../lib/acme/zones.ts'
import {
  ACME_DIRECTORY,
  isIssuedByFlotilla,
  RENEW_AT,
  type TlsSecret,
  usesCertManager,
} from '../../lib/ingress/acme.ts'
import { ANY_HOST, wildcardOf } from '../../lib/ingress/claims.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../../lib/ingress/class.ts'
import { planIngresses, type Route } from '../../lib/ingress/plan.ts'
import { renewalDueMs } from '../../lib/pki/certificates.ts'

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

export type Decision =
  | { readonly do: 'leave' }
  | { readonly do: 'wait'; readonly untilMs: number }
  | { readonly do: 'order'; readonly reason: string }

export function decide(
  hosts: readonly string[],
  secret: TlsSecret | undefined,
  { directory }: Settings,
  nowMs: number,
): Decision {
  if (secret === undefined) return { do: 'order', reason: 'the Secret does not exist' }
  if (!isIssuedByFlotilla(secret)) return { do: 'leave' }
  if (secret.metadata.annotations?.[ACME_DIRECTORY] !== directory)
    return { do: 'order', reason: 'the ACME directory changed' }
  const certificate = new X509Certificate(Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64'))
  const missing = hosts.find((host) => certificate.checkHost(host.replace('*', 'any-label')) === undefined)
  if (missing !== undefined) return { do: 'order', reason: `the certificate does not cover ${missing}` }
  const untilMs = renewalTimeMs(secret, certificate)
  return untilMs > nowMs ? { do: 'wait', untilMs } : { do: 'order', reason: 'the certificate is due for renewal' }
}

const SHORT_LIFETIME_MS = 10 * 86_400_000

type Validity = Pick<X509Certificate, 'validFrom' | 'validTo'>

export function renewalTimeMs(secret: TlsSecret, certificate: Validity): number {
  const suggestedMs = Date.parse(secret.metadata.annotations?.[RENEW_AT] ?? '')
  if (!Number.isNaN(suggestedMs)) return Math.min(suggestedMs, timeAtMs(certificate, 0.9))
  const isShort = timeAtMs(certificate, 1) - timeAtMs(certificate, 0) < SHORT_LIFETIME_MS
  return isShort ? timeAtMs(certificate, 0.5) : renewalDueMs(certificate)
}

/** A time in the CA's window. The fingerprint spreads the renewals evenly, and gives the same result at every check. */
export function chooseRenewalMs(
  certificate: Validity & Pick<X509Certificate, 'fingerprint256'>,
  window: { readonly start: number; readonly end: number },
): number {
  const start = Math.max(window.start, timeAtMs(certificate, 0))
  const end = Math.min(window.end, timeAtMs(certificate, 0.9))
  return Math.min(start + ((end - start) * Number.parseInt(certificate.fingerprint256, 16)) / 256, end)
}

/** The time at which a fraction of the lifetime has passed. */
function timeAtMs({ validFrom, validTo }: Validity, fraction: number): number {
  return Date.parse(validFrom) + (Date.parse(validTo) - Date.parse(validFrom)) * fraction
}
