/** Warns before the machine's certificate or its OS keyring expires. */
import { X509Certificate } from 'node:crypto'
import type { MachineWarning } from '../../lib/domain/machines/warnings.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { KEYRING } from '../../lib/os/installation.ts'
import { bundleExpiryMs, describeExpiry, KEYRING_WARNING_MS, needsReplacement } from '../../lib/pki/expiry.ts'
import type { MachineTls, Renewal } from './certificate.ts'
import type { ConditionRegistry } from './conditions.ts'

export function ownExpiryWarnings(
  conditions: ConditionRegistry,
  renewal: Renewal | undefined,
  tls: MachineTls | undefined,
): void {
  conditions.own(['CertificateExpiring', 'KeyringExpiring']).set(() => {
    const nowMs = Date.now()
    const certificate = renewal ? checkRenewal(renewal, nowMs) : checkEmbeddedCertificate(tls, nowMs)
    return [certificate, checkKeyring(readTextOrEmpty(KEYRING), nowMs)]
  })
}

function checkRenewal({ failure }: Renewal, nowMs: number): MachineWarning | undefined {
  if (failure === undefined) return undefined
  const message = `its certificate ${describeExpiry(failure.expiryMs, nowMs)}, and the agent fails to renew it: ${failure.cause}`
  return { type: 'CertificateExpiring', reason: 'CertificateNotRenewed', message }
}

function checkEmbeddedCertificate(tls: MachineTls | undefined, nowMs: number): MachineWarning | undefined {
  if (tls === undefined) return undefined
  const certificate = new X509Certificate(tls.cert)
  if (!needsReplacement(certificate, nowMs)) return undefined
  const expiry = describeExpiry(Date.parse(certificate.validTo), nowMs)
  const message = `its certificate ${expiry}, and is not renewed because the kubeconfig embeds it; replace the kubeconfig and restart the agent`
  return { type: 'CertificateExpiring', reason: 'CertificateExpiring', message }
}

function checkKeyring(keyring: string, nowMs: number): MachineWarning | undefined {
  const expiryMs = bundleExpiryMs(keyring)
  if (expiryMs - nowMs > KEYRING_WARNING_MS) return undefined
  const expiry = `${KEYRING}, which verifies OS releases, ${describeExpiry(expiryMs, nowMs)}`
  const build = 'run "flotilla os build", which renews the signing certificates'
  if (expiryMs > nowMs)
    return {
      type: 'KeyringExpiring',
      reason: 'KeyringExpiring',
      message: `${expiry}; ${build}, and roll out that release`,
    }
  const message = `${expiry}; ${build}, bind-mount the new authority.crt over that file, and roll out that release`
  return { type: 'KeyringExpiring', reason: 'KeyringExpired', message }
}
