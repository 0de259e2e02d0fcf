/** Decides whether and when to order a certificate. Pure. */
import { X509Certificate } from 'node:crypto'
import { ACME_DIRECTORY } from '../../crds/keys/ingress.ts'
import { renewalTimeMs } from '../../lib/domain/acme/renewal.ts'
import type { Settings } from '../../lib/domain/acme/settings.ts'
import { isIssuedByFlotilla, type TlsSecret } from '../../lib/domain/ingress/acme.ts'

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
