/** The record of a user's client certificate that is in use. It is a Lease in kube-system, one for each key. */
import * as z from 'zod'
import type { Metadata } from '../../../crds/kind/kind.ts'

export const CREDENTIAL_NAMESPACE = 'kube-system'
export const CREDENTIAL_PREFIX = 'flotilla-credential-'
/** Holds a `CredentialRecord` as JSON. */
export const CREDENTIAL_ANNOTATION = 'flotilla.dev/credential'

/** How long an expired certificate is still reported. */
const RETENTION_MS = 7 * 86_400_000

const CredentialRecord = z.object({
  user: z.string(),
  issuer: z.string(),
  validFrom: z.string(),
  validTo: z.string(),
  /** The address that first used the certificate. */
  source: z.string(),
  isRenewable: z.boolean(),
})
export type CredentialRecord = z.output<typeof CredentialRecord>

/** Undefined for other Leases, and for records past their retention. */
export function readCredentialRecord({ annotations }: Metadata, nowMs: number): CredentialRecord | undefined {
  const text = annotations?.[CREDENTIAL_ANNOTATION]
  if (text === undefined) return undefined
  try {
    const record = CredentialRecord.parse(JSON.parse(text))
    return nowMs < Date.parse(record.validTo) + RETENTION_MS ? record : undefined
  } catch {
    return undefined // edited by hand
  }
}

export function describeRenewal({ isRenewable }: Pick<CredentialRecord, 'isRenewable'>): string {
  return isRenewable
    ? 'to renew it, run "flotilla status" with that kubeconfig, which must be writable'
    : 'it is not renewed automatically, so replace it'
}

export const EXPIRED_KUBECONFIG_HINT =
  "use a new kubeconfig (the administrator's is in each server's data directory, by default /var/lib/flotilla/kubeconfig)"
