/** Builds the immutable Secrets of a service. Their names follow their content, so a change restarts the service. Pure. */
import { pbkdf2Sync } from 'node:crypto'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { objectMetadata, type ServiceContext, sortedEntries } from './context.ts'

/** The API server's limit for the data of one Secret. */
export const MAX_SECRET_BYTES = 2 ** 20

/** Users who may not read a Secret still see its name. A salted, slow digest makes guessing the content expensive. */
const DIGEST_ITERATIONS = 5_000
const DIGEST_BYTES = 5

export function buildSecret(
  context: ServiceContext,
  purpose: 'env' | 'files',
  contents: ReadonlyMap<string, Buffer>,
): ApiObject {
  const encoded = Object.fromEntries([...contents].map(([key, content]) => [key, content.toString('base64')]))
  const entries = sortedEntries(encoded)
  const salt = `${context.namespace}/${context.objectName}`
  const digest = pbkdf2Sync(JSON.stringify(entries), salt, DIGEST_ITERATIONS, DIGEST_BYTES, 'sha256').toString('hex')
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: objectMetadata(context, `${context.objectName}-${purpose}-${digest}`),
    type: 'Opaque',
    immutable: true,
    data: Object.fromEntries(entries),
  }
}
