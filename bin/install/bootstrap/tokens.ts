/** Describes the fleet to the other hosts, and manages their join tokens, through this server's own API. */
import { createHash, X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import {
  hasExpired,
  MACHINE_BOOTSTRAPPERS_GROUP,
  newToken,
  readTokenSecret,
  SERVER_BOOTSTRAPPERS_GROUP,
  TOKEN_NAMESPACE,
  tokenSecret,
  tokenSecretName,
} from '../../../lib/domain/access/bootstrap-token.ts'
import type { BootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { createObject, deleteObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { keyHash } from '../../../lib/pki/certificates.ts'
import { type Api, openPinnedApi } from '../../cli/client/api.ts'
import type { Peer } from './election.ts'
import type { Fleet } from './messages.ts'

const SERVER_TOKEN_TTL_MS = 5 * 60_000

export async function withLocalApi<T>(dataDir: string, work: (api: Api) => T | Promise<T>): Promise<T> {
  const api = openPinnedApi({ kubeconfig: join(dataDir, 'kubeconfig') }, {})
  try {
    return await work(api)
  } finally {
    await api.close()
  }
}

export function describeFleet({ server, caCertificate = '' }: Api): Fleet {
  return { server, caHash: keyHash(new X509Certificate(caCertificate).publicKey) }
}

/** Stores the URL's secret as an ordinary machine token. */
export async function createMachineToken(api: Api, url: BootstrapUrl, signal: AbortSignal): Promise<void> {
  const terms = {
    expiresAt: url.expiresAt,
    uses: undefined,
    groups: [MACHINE_BOOTSTRAPPERS_GROUP],
    description: 'bootstrap URL',
  }
  await createObject(api, SECRETS, tokenSecret(url.token, terms), { signal }).catch(ignoreApiError(409))
}

export async function isMachineTokenValid(api: Api, { token }: BootstrapUrl, signal: AbortSignal): Promise<boolean> {
  const secret = await readObjectIfExists(api, SECRETS, tokenSecretName(token.id), {
    namespace: TOKEN_NAMESPACE,
    signal,
  })
  const stored = secret && readTokenSecret(secret)
  return stored?.authenticates === true && stored.matchesSecret(token.secret) && !hasExpired(stored, Date.now())
}

/** Returns a random single-use server token for an elected host, and revokes its previous one. */
export async function createServerToken(api: Api, host: Peer, signal: AbortSignal): Promise<string> {
  const token = { id: serverTokenId(host), secret: newToken().secret }
  const secret = tokenSecret(token, {
    expiresAt: new Date(Date.now() + SERVER_TOKEN_TTL_MS),
    uses: 1,
    groups: [SERVER_BOOTSTRAPPERS_GROUP],
    description: `bootstrap of the server ${host.address}`,
  })
  await deleteServerToken(api, host, signal)
  await createObject(api, SECRETS, secret, { signal })
  return `${token.id}.${token.secret}`
}

export async function deleteServerToken(api: Api, host: Peer, signal: AbortSignal): Promise<void> {
  const name = tokenSecretName(serverTokenId(host))
  await deleteObject(api, SECRETS, name, { namespace: TOKEN_NAMESPACE, signal }).catch(ignoreApiError(404))
}

/** The same for every attempt, so that a crash leaves no unknown token behind. */
const serverTokenId = ({ id }: Peer): string => createHash('sha256').update(id).digest('hex').slice(0, 6)
