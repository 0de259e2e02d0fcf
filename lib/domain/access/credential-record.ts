/** The record of a user's client certificate that is in use. It is a Lease in kube-system, one for each key. */

import type { ValueOf } from '../../../crds/keys/json/key.ts'
import { CredentialJson } from '../../../crds/keys/json/server.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

export const CREDENTIAL_NAMESPACE = 'kube-system'
export const CREDENTIAL_PREFIX = 'flotilla-credential-'

/** How long an expired certificate is still reported. */
const RETENTION_MS = 7 * 86_400_000

export type CredentialRecord = ValueOf<typeof CredentialJson>

/** Undefined for other Leases, and for records past their retention. */
export function readCredentialRecord(metadata: Metadata, nowMs: number): CredentialRecord | undefined {
  const record = CredentialJson.read({ metadata })
  return record && nowMs < Date.parse(record.validTo) + RETENTION_MS ? record : undefined
}

export function describeRenewal({ isRenewable }: Pick<CredentialRecord, 'isRenewable'>): string {
  return isRenewable
    ? 'to renew it, run "flotilla status" with that kubeconfig, which must be writable'
    : 'it is not renewed automatically, so replace it'
}

export const EXPIRED_KUBECONFIG_HINT =
  "use a new kubeconfig (the administrator's is in each server's data directory, by default /var/lib/flotilla/kubeconfig)"
