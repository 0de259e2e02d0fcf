/** Polls the CA's renewal windows, and records the chosen time on each certificate's Secret. */
import { X509Certificate } from 'node:crypto'
import type { Logger } from 'pino'
import { ACME_DIRECTORY, RENEW_AT } from '../../crds/keys/ingress.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { chooseRenewalMs } from '../../lib/domain/acme/renewal.ts'
import type { Settings } from '../../lib/domain/acme/settings.ts'
import { isIssuedByFlotilla } from '../../lib/domain/ingress/acme.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { loadAccount } from './account.ts'
import { RetryAfterError } from './retry-after.ts'

const INTERVAL = { minMs: 60_000, afterErrorMs: 3_600_000, defaultMs: 6 * 3_600_000, maxMs: 12 * 3_600_000 }

export interface RenewalCheck {
  readonly certificate: string
  readonly nextMs: number
}

interface Context {
  readonly client: ApiClient
  readonly settings: Settings
  /** By certificate key. A new leader checks each certificate once more. */
  readonly checks: Map<string, RenewalCheck>
  readonly log: Logger
  readonly signal: AbortSignal
}

/** The PEM chain of a Secret that Flotilla obtained from the current CA. */
export function issuedCertificate(secret: Secret | undefined, { directory }: Settings): string | undefined {
  const isIssued = secret && isIssuedByFlotilla(secret) && secret.metadata.annotations?.[ACME_DIRECTORY] === directory
  return isIssued ? Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64').toString() : undefined
}

/** Returns the updated Secret. If the CA fails to answer, the previous renewal time still applies. */
export async function checkRenewal(key: string, secret: Secret, context: Context): Promise<Secret> {
  const { client, settings, checks, log, signal } = context
  const [certificate, last] = [issuedCertificate(secret, settings), checks.get(key)]
  if (last?.certificate !== certificate) checks.delete(key)
  else if (last && last.nextMs > Date.now()) return secret
  if (certificate === undefined) return secret
  const { fetchRenewalInfo } = await import('./renewal-info.ts')
  const { window, retryAtMs = Date.now() + INTERVAL.defaultMs } = await loadAccount(client, settings.directory, signal)
    .then(({ key: accountKey }) => fetchRenewalInfo({ settings, accountKey, signal }, certificate))
    .catch((error: unknown) => {
      signal.throwIfAborted()
      log.warn({ name: key, error: errorMessage(error) }, 'cannot read the renewal information')
      const retryAtMs = error instanceof RetryAfterError ? error.retryAtMs : Date.now() + INTERVAL.afterErrorMs
      return { window: undefined, retryAtMs }
    })
  const { name, namespace = '', resourceVersion, annotations } = secret.metadata
  const renewAt = window && new Date(chooseRenewalMs(new X509Certificate(certificate), window)).toISOString()
  const body = { metadata: { resourceVersion, annotations: { [RENEW_AT]: renewAt } } }
  const isChanged = renewAt !== undefined && renewAt !== annotations?.[RENEW_AT]
  const updated = isChanged ? await client.patch(Secret, name, { namespace, type: 'merge', body, signal }) : secret
  const delayMs = Math.min(Math.max(retryAtMs - Date.now(), INTERVAL.minMs), INTERVAL.maxMs)
  checks.set(key, { certificate, nextMs: Date.now() + delayMs })
  return updated
}
