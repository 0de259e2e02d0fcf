/** What a server does for the other hosts through its own API: it describes the fleet and manages their tokens. */
import { createHash, X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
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
import { keyHash } from '../../../lib/pki/certificates.ts'
import { type Api, openPinnedApi } from '../../cli/client/api.ts'
import type { Peer } from './election.ts'
import type { Fleet } from './messages.ts'

const SECRETS = `/api/v1/namespaces/${TOKEN_NAMESPACE}/secrets`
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
  await api.request('POST', SECRETS, { body: tokenSecret(url.token, terms), signal }).catch(ignoreStatus(409))
}

export async function isMachineTokenValid(api: Api, { token }: BootstrapUrl, signal: AbortSignal): Promise<boolean> {
  const response = await api.request('GET', pathOf(token.id), { signal }).catch(ignoreStatus(404))
  const stored = response && readTokenSecret(response.value as ApiObject)
  return stored?.authenticates === true && stored.matchesSecret(token.secret) && !hasExpired(stored, Date.now())
}

/** Returns a random single-use server token for an elected host, and revokes its previous one. */
export async function createServerToken(api: Api, host: Peer, signal: AbortSignal): Promise<string> {
  const token = { id: serverTokenId(host), secret: newToken().secret }
  const body = tokenSecret(token, {
    expiresAt: new Date(Date.now() + SERVER_TOKEN_TTL_MS),
    uses: 1,
    groups: [SERVER_BOOTSTRAPPERS_GROUP],
    description: `bootstrap of the server ${host.address}`,
  })
  await deleteServerToken(api, host, signal)
  await api.request('POST', SECRETS, { body, signal })
  return `${token.id}.${token.secret}`
}

export async function deleteServerToken(api: Api, host: Peer, signal: AbortSignal): Promise<void> {
  await api.request('DELETE', pathOf(serverTokenId(host)), { signal }).catch(ignoreStatus(404))
}

/** The same for every attempt, so that a crash leaves no unknown token behind. */
const serverTokenId = ({ id }: Peer): string => createHash('sha256').update(id).digest('hex').slice(0, 6)

const pathOf = (id: string): string => `${SECRETS}/${tokenSecretName(id)}`

const ignoreStatus = (code: number) => (error: unknown) => {
  if (!isApiError(error, code)) throw error
  return undefined
}
