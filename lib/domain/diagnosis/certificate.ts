/** Describes the certificate in a TLS Secret, and the state of its order or renewal. Pure. */

import type { Secret } from '../../../crds/kubernetes/index.ts'
import type { Attempt } from '../acme/attempts.ts'
import { renewalTimeMs } from '../acme/renewal.ts'
import type { Settings } from '../acme/settings.ts'
import { findZone, isOrderable } from '../acme/zones.ts'
import { isIssuedByFlotilla } from '../ingress/acme.ts'
import { readCertificate } from '../ingress/secrets.ts'
import { isChallengeFailure } from './message-compat.ts'

/** Stands for objects that the caller may not read. */
export const FORBIDDEN = 'forbidden'

export interface CertificateSnapshot {
  readonly hosts: readonly string[]
  readonly secret: Readonly<Secret> | undefined | typeof FORBIDDEN
  /** Undefined while automatic certificates are disabled. */
  readonly settings: Settings | undefined | typeof FORBIDDEN
  readonly attempt: Attempt | undefined
  readonly isManagedByCertManager?: boolean
  /** Set if the Ingress uses cert-manager, but the fleet does not have it. */
  readonly certManagerFix?: string | undefined
  readonly now: Date
}

export interface Finding {
  readonly tone: 'good' | 'warn' | 'bad'
  readonly description: string
  readonly next?: string | undefined
  /** Set if the finding makes the Ingress fail. */
  readonly reason?: string | undefined
}

const ENABLE = 'flotilla acme enable --directory URL --email ADDRESS'
const CHECK_DNS = 'check that DNS resolves the hosts to the machines and that the CA can reach their port 80'
const CHECK_ZONE = "check that the zone's public name servers are the ones that Flotilla updates"
const NO_CERT_MANAGER = 'the Ingress leaves it to cert-manager, which is not installed'

export function describeCertificate(snapshot: CertificateSnapshot): Finding {
  const { secret, hosts, settings, certManagerFix, now } = snapshot
  const order = describeOrder(snapshot)
  if (secret === FORBIDDEN)
    return order
      ? { tone: 'warn', ...order }
      : { tone: 'good', description: 'not checked, because you may not read Secrets' }
  if (secret === undefined) return describeMissing(snapshot, order)
  const isManaged = isIssuedByFlotilla(secret)
  const replace = certManagerFix ?? order?.next ?? (isManaged && settings === undefined ? ENABLE : undefined)
  const next = replace ?? (isManaged ? undefined : `replace the certificate in Secret ${secret.metadata.name}`)
  const withOrder = (description: string) => (order ? `${description}; ${order.description}` : description)
  const read = readCachedCertificate(secret)
  if ('problem' in read) return { tone: 'bad', description: withOrder(`the Secret ${read.problem}`), next }
  const { leaf: certificate } = read
  const [from, until] = [new Date(certificate.validFrom), new Date(certificate.validTo)]
  if (until < now) return { tone: 'bad', description: withOrder(`expired at ${timeOf(until)}`), next }
  if (from > now) return { tone: 'bad', description: `not valid before ${timeOf(from)}`, next: 'check the clocks' }
  const missing = hosts.filter((host) => certificate.checkHost(host.replace('*', 'any-label')) === undefined)
  if (missing.length > 0) return { tone: 'bad', description: withOrder(`does not cover ${missing.join(', ')}`), next }
  const valid = `valid until ${timeOf(until)}`
  if (certManagerFix) return { tone: isManaged ? 'warn' : 'good', description: `${valid}; ${NO_CERT_MANAGER}`, next }
  if (!isManaged) return { tone: 'good', description: `${valid}; Flotilla did not issue it and does not renew it` }
  if (settings === undefined)
    return { tone: 'warn', description: `${valid}, but not renewed, because automatic certificates are disabled`, next }
  if (order) return { tone: 'warn', description: withOrder(valid), next }
  return {
    tone: 'good',
    description: `${valid}; renewal is due at ${timeOf(new Date(renewalTimeMs(secret, certificate)))}`,
  }
}

const certificates = new WeakMap<object, ReturnType<typeof readCertificate>>()

/** Checking a key takes milliseconds, and every report checks every certificate. */
export function readCachedCertificate(secret: Readonly<Secret>): ReturnType<typeof readCertificate> {
  const read = certificates.get(secret) ?? readCertificate(secret)
  certificates.set(secret, read)
  return read
}

type Order = Omit<Finding, 'tone'>

function describeMissing(
  { hosts, settings, isManagedByCertManager, certManagerFix }: CertificateSnapshot,
  order: Order | undefined,
): Finding {
  const missing = (rest: string, next?: string): Finding => ({
    tone: 'bad',
    description: `the Secret is missing${rest}`,
    next,
  })
  const create = 'create it with "kubectl create secret tls"'
  if (certManagerFix) return missing(`, and ${NO_CERT_MANAGER}`, certManagerFix)
  if (isManagedByCertManager)
    return missing(', and cert-manager is responsible for it', 'kubectl describe certificates -A')
  const zones = settings === FORBIDDEN ? [] : (settings?.zones ?? [])
  if (!order && !hosts.some((host) => isOrderable(zones, host)))
    return missing(
      ', and only hosts without a wildcard get automatic certificates outside a DNS zone',
      `${create}, or add the zone: flotilla acme zone set --help`,
    )
  if (order) return missing(`; ${order.description}`, order.next)
  if (settings === undefined)
    return missing(', and automatic certificates are disabled', `${create}, or run: ${ENABLE}`)
  return missing(', and no order has started', `${create}, or ask an administrator to run: flotilla acme status`)
}

function describeOrder({ attempt, settings, hosts }: CertificateSnapshot): Order | undefined {
  if (attempt === undefined || settings === undefined) return undefined
  if (attempt.error === undefined) return { description: 'an order is in progress' }
  const nextMs = Math.max(Date.parse(attempt.retryAt), Date.parse(attempt.retryAfter ?? attempt.retryAt))
  const description = `attempt ${attempt.count} failed, and the next is at ${timeOf(new Date(nextMs))}: ${attempt.error}`
  const isDns = settings !== FORBIDDEN && hosts.every((host) => findZone(settings.zones, host))
  if (!isChallengeFailure(attempt.error)) return { description }
  return { description, next: isDns ? CHECK_ZONE : CHECK_DNS }
}

function timeOf(date: Date): string {
  return `${date.toISOString().slice(0, 19)}Z`
}
