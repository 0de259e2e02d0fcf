/** Calculates when a certificate is due for renewal. Pure. */
import type { X509Certificate } from 'node:crypto'
import { RENEW_AT } from '../../../crds/keys/ingress.ts'
import { renewalDueMs } from '../../pki/certificates.ts'
import type { TlsSecret } from '../ingress/acme.ts'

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
