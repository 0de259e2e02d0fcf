/** The fleet's ACME account: a Secret with its key and any delay that the CA imposed on the whole account. */
import { createHash } from 'node:crypto'
import { ACME_ACCOUNT_TYPE, ACME_DELAYED_DIRECTORY, ACME_DELAYED_UNTIL } from '../../crds/keys/ingress.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { CREDENTIALS } from '../../lib/domain/acme/credentials.ts'
import { generatePrivateKey, publicKeyOf } from '../../lib/pki/certificates.ts'
import { RetryAfterError } from './retry-after.ts'

export const ACCOUNT = { namespace: 'kube-system', name: 'flotilla-acme-account' } as const
const KEY = 'account.key'

export interface Account {
  readonly key: string
  /** The JWK thumbprint (RFC 7638) of the key. */
  readonly thumbprint: string
}

export async function findSecret(
  client: Pick<ApiClient, 'get'>,
  { namespace, name }: { readonly namespace: string; readonly name: string },
  signal: AbortSignal,
): Promise<Secret | undefined> {
  return await client.get(Secret, name, { namespace, signal }).catch(ignoreApiError(404))
}

export async function readCredential(client: ApiClient, entry: string, signal: AbortSignal): Promise<string> {
  const base64 = (await findSecret(client, CREDENTIALS, signal))?.data?.[entry]
  if (typeof base64 === 'string') return Buffer.from(base64, 'base64').toString()
  const secret = `${CREDENTIALS.namespace}/${CREDENTIALS.name}`
  throw new Error(`Secret ${secret} has no entry ${entry}; pass the key file to "flotilla acme" again`)
}

/** Creates the key on first use. Rejects with `RetryAfterError` while the CA at `directory` has asked for a delay. */
export async function loadAccount(client: ApiClient, directory: string, signal: AbortSignal): Promise<Account> {
  const { metadata, data } = (await findSecret(client, ACCOUNT, signal)) ?? (await createAccount(client, signal))
  const untilMs = Date.parse(metadata.annotations?.[ACME_DELAYED_UNTIL] ?? '')
  if (metadata.annotations?.[ACME_DELAYED_DIRECTORY] === directory && untilMs > Date.now())
    throw new RetryAfterError('the CA asked for a delay of all requests', untilMs, false)
  const key = Buffer.from(data?.[KEY] ?? '', 'base64').toString()
  return { key, thumbprint: thumbprintOf(key) }
}

export async function delayAccount(
  client: ApiClient,
  directory: string,
  untilMs: number,
  signal: AbortSignal,
): Promise<void> {
  const annotations = { [ACME_DELAYED_DIRECTORY]: directory, [ACME_DELAYED_UNTIL]: new Date(untilMs).toISOString() }
  const body = { metadata: { annotations } }
  await client.patch(Secret, ACCOUNT.name, { namespace: ACCOUNT.namespace, type: 'merge', body, signal })
}

async function createAccount(client: ApiClient, signal: AbortSignal): Promise<Secret> {
  const stringData = { [KEY]: await generatePrivateKey() }
  try {
    return await client.create(Secret, { metadata: ACCOUNT, type: ACME_ACCOUNT_TYPE, stringData }, { signal })
  } catch (error) {
    if (!isApiError(error, 409)) throw error
    return await client.get(Secret, ACCOUNT.name, { namespace: ACCOUNT.namespace, signal })
  }
}

function thumbprintOf(key: string): string {
  try {
    const jwk = publicKeyOf(key).export({ format: 'jwk' })
    return createHash('sha256')
      .update(JSON.stringify(jwk, Object.keys(jwk).toSorted()))
      .digest('base64url')
  } catch (cause) {
    const secret = `${ACCOUNT.namespace}/${ACCOUNT.name}`
    throw new Error(`Secret ${secret} has no valid ${KEY}; delete it to create a new account`, { cause })
  }
}
