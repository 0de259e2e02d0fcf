/** Writes issued certificates to their Secrets. */

import { ACME_DIRECTORY, ISSUED_HASH, RENEW_AT } from '../../crds/keys/ingress.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Request } from '../../lib/domain/acme/requests.ts'
import { certificateHash } from '../../lib/domain/ingress/acme.ts'
import type { KeyPair } from '../../lib/pki/certificates.ts'

export const TLS_TYPE = 'kubernetes.io/tls'

interface Issued extends KeyPair {
  readonly directory: string
}

/** Fails with 409 or 404 unless the Secret is still `current`, so another writer's Secret is never overwritten. */
export async function storeCertificate(
  client: ApiClient,
  { namespace, name }: Request,
  current: Secret | undefined,
  { certificate, key, directory }: Issued,
  signal: AbortSignal,
): Promise<void> {
  const data = {
    'tls.crt': Buffer.from(certificate).toString('base64'),
    'tls.key': Buffer.from(key).toString('base64'),
  }
  const annotations = { [ISSUED_HASH]: certificateHash(data['tls.crt']), [ACME_DIRECTORY]: directory }
  if (current === undefined) {
    const labels = { 'app.kubernetes.io/managed-by': 'flotilla' }
    const metadata = { namespace, name, labels, annotations }
    await client.create(Secret, { metadata, type: TLS_TYPE, data }, { signal })
    return
  }
  const { resourceVersion } = current.metadata
  const body = { metadata: { resourceVersion, annotations: { ...annotations, [RENEW_AT]: null } }, data }
  await client.patch(Secret, name, { namespace, type: 'merge', body, signal })
}

/** Only the fields that determine its path. */
const CERT_MANAGER_CERTIFICATE = {
  group: 'cert-manager.io',
  version: 'v1',
  plural: 'certificates',
  scope: 'Namespaced',
} as Kind

/** Whether a cert-manager Certificate targets the Secret, which needs no annotation on the Ingress. */
export async function isClaimedByCertManager(
  client: ApiClient,
  { namespace, name }: Request,
  signal: AbortSignal,
): Promise<boolean> {
  try {
    const { items } = await client.list(CERT_MANAGER_CERTIFICATE, { namespace, signal })
    return (items as readonly { spec?: { secretName?: string } }[]).some(({ spec }) => spec?.secretName === name)
  } catch (error) {
    if (isApiError(error, 404)) return false
    throw error
  }
}
